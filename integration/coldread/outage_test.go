//go:build nightly

package coldread

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

const (
	// stallRecords is the number of records, of 8 KiB, in each cold topic: more than a segment.
	stallRecords = 1200
	// slowPace gives each connection to the store 128 KiB/s.
	slowPace = 125 * time.Millisecond
)

// TestProducersDoNotWaitForTheStore has 20 cold consumers use the producers' listener while the store
// hangs. Reads may wait for ever, so a producer, follower or warm consumer that waits behind one of
// them never finishes. The benchmark cold-outage measures how long sends take.
func TestProducersDoNotWaitForTheStore(t *testing.T) {
	t.Parallel()
	store, p := fixture.FaultyStore(t)
	c := fixture.NewCluster(t, 2, rig.Options{
		Store: store, TLS: true,
		Settings: "[fetch]\ntimeout = \"block\"\n[cache]\nchunk_size = \"1 MiB\"\nreadahead_max = 0\n",
	})
	leader := c.Nodes[0]
	leader.Must(c.Up(c.Ctx))
	for i := range 6 {
		c.MustDo("create", fmt.Sprint("topic=hot-", i), "brokers=1,2", "config.min.insync.replicas=2")
	}
	listeners := map[string][]string{"plain": nil, "tls": leader.Broker.TLS()}
	for name := range listeners {
		for _, topic := range []string{name + "-begun", name + "-untouched"} {
			c.MustDo("create", "topic="+topic, "brokers=1", "min=8192", "max=8192", "config.segment.bytes=8388608")
			c.MustDo("produce", "topic="+topic, fmt.Sprint("records=", stallRecords), "batch=65536")
		}
	}
	leader.Evict()
	leader.Must(leader.DropPages())
	p.Bandwidth(0)
	p.Latency(0)
	leader.Must(p.Set(c.Ctx, proxy.Slow))
	for name, listener := range listeners {
		t.Run(name, func(t *testing.T) { stallConsumers(leader.In(t), p, name, listener) })
	}
	c.AwaitInSync()
	leader.CheckOnline()
}

// stallConsumers lets the store hang under consumers of two topics. The beginning of one is cached,
// so its consumers meet the outage in a send. Those of the other all wait for the same batch
// header.
func stallConsumers(f *fixture.Node, p *proxy.Proxy, name string, listener []string) {
	cacheBeginning(f, name+"-begun-0")
	p.Pace(time.Hour)
	var cold []*kafkaserver.Call
	for i := range 20 {
		topic, fetch := name+[]string{"-begun", "-untouched"}[i%2], []int{1 << 20, 50 << 20}[i/2%2]
		// A consumer discards a response that is incomplete at its request timeout, and fetches
		// again. An overloaded machine cannot encrypt 8 MiB for each in the default of 30 s.
		words := []string{
			"topic=" + topic, fmt.Sprint("client.max.partition.fetch.bytes=", fetch),
			"stall=300000", "client.request.timeout.ms=300000",
		}
		cold = append(cold, f.Go("consume", append(words, listener...)...))
	}
	f.Eventually("reads wait", func() (bool, error) { return f.Metric("tierfs_cold_reads_waiting") > 0, nil })
	var hot []*kafkaserver.Call
	for i := range 6 {
		words := []string{fmt.Sprint("topic=hot-", i), "records=40", fmt.Sprint("rate=", calmRate)}
		hot = append(hot, f.Go("produce", append(words, listener...)...))
	}
	for _, producer := range hot {
		r, err := producer.Wait(f.Ctx)
		if err != nil || r.Int("acked") != 40 {
			f.T.Fatalf("a producer: %v, %v", r, err)
		}
		f.T.Logf("produced %v", r)
	}
	f.MustDo("consume", append([]string{"topic=hot-0"}, listener...)...)
	for _, consumer := range cold {
		if consumer.Ended() {
			f.T.Error("a cold consumer has ended while the store hangs")
		}
	}
	p.Pace(slowPace / 8)
	for _, consumer := range cold {
		if r, err := consumer.Wait(f.Ctx); err != nil || r.Int("records") != stallRecords {
			f.T.Errorf("a cold consumer of a slow store: %v, %v", r, err)
		}
	}
	p.Pace(0)
}

// cacheBeginning reads the first 2 MiB of a partition.
func cacheBeginning(f *fixture.Node, partition string) {
	f.T.Helper()
	segment, err := os.Open(filepath.Join(f.View(), partition, "00000000000000000000.log"))
	f.Must(err)
	defer segment.Close()
	_, err = segment.ReadAt(make([]byte, 2<<20), 0)
	f.Must(err)
}

// TestShareGroupInAnOutage checks that a share group with default settings loses no record to a
// store that is slow, and then hangs until a read fails. Kafka archives a record after five
// deliveries, and a fetch that fails counts as one.
func TestShareGroupInAnOutage(t *testing.T) {
	t.Parallel()
	store, p := fixture.FaultyStore(t)
	f := fixture.NewNode(t, store, rig.Options{})
	f.MustUp()
	f.MustDo("create", "topic=jobs", "partitions=3", "min=8192", "max=8192")
	f.MustDo("produce", "topic=jobs", "records=6000", "batch=524288", "linger=100")
	f.Evict()
	f.Must(f.DropPages())
	p.Bandwidth(0)
	p.Latency(0)
	p.Pace(slowPace / 4)
	f.Must(p.Set(f.Ctx, proxy.Slow))
	member := f.Go("share", "topic=jobs", "group=workers", "stall=170000")
	f.Eventually("the group reads", func() (bool, error) { return f.Fetched() > 12<<20, nil })
	from := f.Daemon.Log().Len()
	p.Pace(time.Hour)
	f.Eventually("a read fails", func() (bool, error) {
		return strings.Contains(f.Daemon.Log().Text()[from:], "remote data is unavailable"), nil
	})
	p.Pace(0)
	r, err := member.Wait(f.Ctx)
	t.Logf("the group: %v", r)
	if err != nil || r.Int("missing") != 0 {
		t.Errorf("the group has lost records: %v, %v", r, err)
	}
	f.CheckOnline()
}
