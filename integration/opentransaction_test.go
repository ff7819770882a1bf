package integration

import (
	"bytes"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestOpenTransactionNeedsNoStore evicts the segments of a transaction that is still open. With a
// hung store, the broker then restarts, appends, and deletes the transaction's first segment.
func TestOpenTransactionNeedsNoStore(t *testing.T) {
	t.Parallel()
	store, network := faultyStore(t)
	f := newFixture(t, store, rig.Options{Binary: checked})
	f.up()
	f.do("create", "topic=open", "config.segment.bytes=1048576")
	plain := f.producerOf("open")
	transactional := f.producerOf("open", kgo.TransactionalID("open"), kgo.TransactionTimeout(15*time.Minute))
	f.produceBatches(plain, 30)
	f.must(transactional.BeginTransaction())
	f.produceBatches(transactional, 1)
	f.produceBatches(plain, 300)
	f.evict()
	evicted := len(f.evicted("open"))
	if evicted < 4 {
		t.Fatalf("only %d segments are evicted", evicted)
	}

	f.must(f.Broker.Stop())
	f.must(f.Daemon.Stop())
	f.must(network.Set(f.ctx, proxy.Hang))
	f.must(f.Daemon.Start(f.ctx))
	f.must(f.Broker.Start(f.ctx))
	f.produceBatches(plain, 1)
	f.must(f.DropPages()) // the next append reads from tierfs again
	f.produceBatches(plain, 1)

	f.do("alter", "topic=open", "config.retention.bytes=3145728")
	f.eventually("retention deletes the first segment", func() (bool, error) { return len(f.evicted("open")) < evicted, nil })
	f.must(f.DropPages())
	f.produceBatches(plain, 1)
	if len(f.evicted("open")) == 0 {
		t.Error("the log does not start in an evicted segment")
	}
	if misses := f.metric("tierfs_cache_misses_total"); misses != 0 {
		t.Errorf("%v reads needed the store", misses)
	}
	f.online()
	f.must(network.Set(f.ctx, proxy.Pass))
	f.must(transactional.EndTransaction(f.ctx, kgo.TryCommit))
}

// producerOf returns a client that produces to a topic without compression.
func (f *fixture) producerOf(topic string, options ...kgo.Opt) *kgo.Client {
	f.t.Helper()
	options = append(options, kgo.SeedBrokers(f.Bootstrap()), kgo.DefaultProduceTopic(topic),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0), kgo.MetadataMinAge(100*time.Millisecond))
	client, err := kgo.NewClient(options...)
	f.must(err)
	f.t.Cleanup(client.Close)
	return client
}

// produceBatches produces n batches of 16 KiB.
func (f *fixture) produceBatches(client *kgo.Client, n int) {
	f.t.Helper()
	for range n {
		f.must(client.ProduceSync(f.ctx, kgo.SliceRecord(bytes.Repeat([]byte{'x'}, 16<<10))).FirstErr())
	}
}
