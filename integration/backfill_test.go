package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/kafka"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// backfills is a set of consumers of evicted topics that outnumber the broker's threads. Records
// produced to the topic "hot" are acknowledged only when a follower has them, and replication needs
// the same threads as the producer and the consumers.
type backfills struct {
	*cluster
	leader     *fixture
	store      *proxy.Proxy
	topics     []string // one for each consumer
	partitions int      // of each topic
}

const (
	// backfilled is how many records each partition has.
	backfilled = 300
	// calmRate is the number of records produced per second. It is low enough that records never
	// queue.
	calmRate = 10
	// coldLimit is how long a read of evicted data may wait under Kafka.
	coldLimit = 20 * time.Second
)

// TestBackfills has many consumers each read many evicted partitions, first from a store that hangs
// and then from a slow one. No concurrently produced record waits as long as the cold read timeout
// or is lost, no replica falls behind, and the consumers receive all their records.
func TestBackfills(t *testing.T) {
	t.Parallel()
	store, p := faultyStore(t)
	b := &backfills{store: p, partitions: 10}
	consumers, settings, broker := 6, "[fetch]\nmax_blocked = 2\n", map[string]string{"num.io.threads": "4"}
	if soak() {
		consumers, b.partitions, settings, broker = 32, 50, "", nil // 4 of 8 threads
	}
	b.cluster = newCluster(t, 2, rig.Options{Store: store, Settings: settings, Broker: broker})
	b.leader = b.nodes[0]
	b.leader.must(b.Up(b.ctx))
	b.do("create", "topic=hot", "partitions=2", "brokers=1,2", "config.min.insync.replicas=2")
	for i := range consumers {
		topic := fmt.Sprint("cold-", i)
		b.topics = append(b.topics, topic)
		// A record's timestamp is a millisecond behind the one before it.
		b.do("create", "topic="+topic, fmt.Sprint("partitions=", b.partitions), "brokers=1", "min=100", "max=300", "config.segment.ms=100")
		b.do("produce", "topic="+topic, fmt.Sprint("records=", backfilled*b.partitions), "batch=32768")
	}
	b.leader.evict()
	if n := b.leader.status().Segments["remote"]; n < int64(consumers*b.partitions) {
		t.Fatalf("%d segments were evicted", n)
	}
	t.Run("hangs", func(t *testing.T) { b.in(t).hangs() })
	t.Run("slow", func(t *testing.T) { b.in(t).slow() })
	b.leader.online()
}

func (b *backfills) in(t *testing.T) *backfills {
	sub := *b
	sub.cluster = b.cluster.in(t)
	sub.leader = sub.nodes[0]
	return &sub
}

// hangs runs the consumers against a store that hangs and later recovers.
func (b *backfills) hangs() {
	load := b.begin(proxy.Hang)
	consumers := b.consume()
	b.leader.eventually("reads wait", func() (bool, error) { return b.leader.metric("tierfs_cold_reads_waiting") > 2, nil })
	b.leader.must(load.More(b.ctx, 15*calmRate))
	for i, c := range consumers {
		if c.Ended() {
			b.t.Errorf("%s was read without a store", b.topics[i])
		}
	}
	b.end(load)
	b.leader.must(b.store.Set(b.ctx, proxy.Pass))
	b.all(consumers)
}

// slow has the consumers read everything again, with an empty cache and a slow store.
func (b *backfills) slow() {
	b.leader.must(b.leader.Broker.Stop())
	b.leader.must(b.leader.Daemon.Stop())
	b.leader.must(os.RemoveAll(filepath.Join(b.leader.BackingPath(), ".tierfs", "cache")))
	b.leader.must(b.leader.Daemon.Start(b.ctx))
	b.leader.must(b.leader.Broker.Start(b.ctx))
	b.inSync()
	b.do("lead", "topic=hot", "broker=1")
	b.store.Bandwidth(0)
	b.store.Latency(100 * time.Millisecond)
	load := b.begin(proxy.Slow)
	gets := b.leader.gets()
	b.all(b.consume())
	if n := b.leader.gets() - gets; n < float64(len(b.topics)*b.partitions) {
		b.t.Errorf("%v GETs: this shows nothing", n)
	}
	b.end(load)
}

// begin starts a producer and sets the proxy's mode.
func (b *backfills) begin(m proxy.Mode) *kafka.Call {
	b.t.Helper()
	b.leader.must(b.leader.DropPages())
	load := b.leader.Go("produce", "topic=hot", fmt.Sprint("rate=", calmRate))
	b.leader.must(load.More(b.ctx, calmRate))
	b.leader.must(b.store.Set(b.ctx, m))
	return load
}

// consume starts the consumers.
func (b *backfills) consume() (consumers []*kafka.Call) {
	for _, topic := range b.topics {
		consumers = append(consumers, b.leader.Go("consume", "topic="+topic, "stall=300000"))
	}
	return consumers
}

// all waits for all records of the consumers.
func (b *backfills) all(consumers []*kafka.Call) {
	b.t.Helper()
	for i, c := range consumers {
		r, err := c.Wait(b.ctx)
		if err != nil || r["records"] != strconv.Itoa(backfilled*b.partitions) {
			b.t.Errorf("%s: %v, %v", b.topics[i], r, err)
		}
		b.t.Logf("%s: consumed %v", b.topics[i], r)
	}
}

// end stops the producer and checks that it was never blocked.
func (b *backfills) end(load *kafka.Call) {
	b.t.Helper()
	r, err := load.Stop(b.ctx)
	b.leader.must(err)
	b.t.Logf("produced %v", r)
	if r.Int("failed") != 0 || r.Duration("longest_ms") >= coldLimit {
		b.t.Errorf("the producer was held up: %v", r)
	}
	if r := b.do("replicas"); r.Int("under") != 0 {
		b.t.Errorf("a follower fell behind: %v", r)
	}
	b.do("consume", "topic=hot")
}
