//go:build nightly

package coldread

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// backfills is a set of consumers of evicted topics that outnumber the broker's threads. Records
// produced to the topic "hot" are acknowledged only when a follower has them, and replication needs
// the same threads as the producer and the consumers.
type backfills struct {
	*fixture.Cluster
	leader     *fixture.Node
	store      *proxy.Proxy
	topics     []string // one for each consumer
	partitions int      // of each topic
}

// TestBackfills has many consumers each read many evicted partitions, first from a store that hangs
// and then from a slow one. No concurrently produced record waits as long as the cold read timeout
// or is lost, no replica falls behind, and the consumers receive all their records.
func TestBackfills(t *testing.T) {
	t.Parallel()
	store, p := fixture.FaultyStore(t)
	b := &backfills{store: p, partitions: 10}
	consumers, settings, broker := 6, "[fetch]\nmax_blocked = 2\n", map[string]string{"num.io.threads": "4"}
	if fixture.Soak() {
		consumers, b.partitions, settings, broker = 32, 50, "", nil // 4 of 8 threads
	}
	b.Cluster = fixture.NewCluster(t, 2, rig.Options{Store: store, Settings: settings, Broker: broker})
	b.leader = b.Nodes[0]
	b.leader.Must(b.Up(b.Ctx))
	b.MustDo("create", "topic=hot", "partitions=2", "brokers=1,2", "config.min.insync.replicas=2")
	for i := range consumers {
		topic := fmt.Sprint("cold-", i)
		b.topics = append(b.topics, topic)
		// A record's timestamp is a millisecond behind the one before it.
		b.MustDo("create", "topic="+topic, fmt.Sprint("partitions=", b.partitions), "brokers=1", "min=100", "max=300", "config.segment.ms=100")
		b.MustDo("produce", "topic="+topic, fmt.Sprint("records=", backfilled*b.partitions), "batch=32768")
	}
	b.leader.Evict()
	if n := b.leader.Status().Segments["remote"]; n < int64(consumers*b.partitions) {
		t.Fatalf("%d segments were evicted", n)
	}
	t.Run("hangs", func(t *testing.T) { b.in(t).hangs() })
	t.Run("slow", func(t *testing.T) { b.in(t).slow() })
	b.leader.CheckOnline()
}

func (b *backfills) in(t *testing.T) *backfills {
	sub := *b
	sub.Cluster = b.Cluster.In(t)
	sub.leader = sub.Nodes[0]
	return &sub
}

// hangs runs the consumers against a store that hangs and later recovers.
func (b *backfills) hangs() {
	load := b.begin(proxy.Hang)
	consumers := b.consume()
	b.leader.Eventually("reads wait", func() (bool, error) { return b.leader.Metric("tierfs_cold_reads_waiting") > 2, nil })
	b.leader.Must(load.More(b.Ctx, 15*calmRate))
	for i, c := range consumers {
		if c.Ended() {
			b.T.Errorf("%s was read without a store", b.topics[i])
		}
	}
	b.end(load)
	b.leader.Must(b.store.Set(b.Ctx, proxy.Pass))
	b.all(consumers)
}

// slow has the consumers read everything again, with an empty cache and a slow store.
func (b *backfills) slow() {
	b.leader.Must(b.leader.Broker.Stop())
	b.leader.Must(b.leader.Daemon.Stop())
	b.leader.Must(os.RemoveAll(filepath.Join(b.leader.BackingPath(), ".tierfs", "cache")))
	b.leader.Must(b.leader.Daemon.Start(b.Ctx))
	b.leader.Must(b.leader.Broker.Start(b.Ctx))
	b.AwaitInSync()
	b.MustDo("lead", "topic=hot", "broker=1")
	b.store.Bandwidth(0)
	b.store.Latency(100 * time.Millisecond)
	load := b.begin(proxy.Slow)
	gets := b.leader.Gets()
	b.all(b.consume())
	if n := b.leader.Gets() - gets; n < float64(len(b.topics)*b.partitions) {
		b.T.Errorf("%v GETs: this shows nothing", n)
	}
	b.end(load)
}

// begin starts a producer and sets the proxy's mode.
func (b *backfills) begin(m proxy.Mode) *kafkaserver.Call {
	b.T.Helper()
	b.leader.Must(b.leader.DropPages())
	load := b.leader.Go("produce", "topic=hot", fmt.Sprint("rate=", calmRate))
	b.leader.Must(load.More(b.Ctx, calmRate))
	b.leader.Must(b.store.Set(b.Ctx, m))
	return load
}

// consume starts the consumers.
func (b *backfills) consume() (consumers []*kafkaserver.Call) {
	for _, topic := range b.topics {
		consumers = append(consumers, b.leader.Go("consume", "topic="+topic, "stall=300000"))
	}
	return consumers
}

// all waits for all records of the consumers.
func (b *backfills) all(consumers []*kafkaserver.Call) {
	b.T.Helper()
	for i, c := range consumers {
		r, err := c.Wait(b.Ctx)
		if err != nil || r["records"] != strconv.Itoa(backfilled*b.partitions) {
			b.T.Errorf("%s: %v, %v", b.topics[i], r, err)
		}
		b.T.Logf("%s: consumed %v", b.topics[i], r)
	}
}

// end stops the producer and checks that it was never blocked.
func (b *backfills) end(load *kafkaserver.Call) {
	b.T.Helper()
	r, err := load.Stop(b.Ctx)
	b.leader.Must(err)
	b.T.Logf("produced %v", r)
	if r.Int("failed") != 0 || r.Duration("longest_ms") >= coldLimit {
		b.T.Errorf("the producer was delayed: %v", r)
	}
	if r := b.MustDo("replicas"); r.Int("under") != 0 {
		b.T.Errorf("a follower fell behind: %v", r)
	}
	b.MustDo("consume", "topic=hot")
}
