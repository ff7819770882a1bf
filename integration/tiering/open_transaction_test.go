//go:build nightly

package tiering

import (
	"bytes"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestOpenTransactionNeedsNoStore evicts the segments of a transaction that is still open. With a
// hung store, the broker then restarts, appends, and deletes the transaction's first segment.
func TestOpenTransactionNeedsNoStore(t *testing.T) {
	t.Parallel()
	store, network := fixture.FaultyStore(t)
	f := fixture.NewNode(t, store, rig.Options{Binary: fixture.RaceBinary})
	f.MustUp()
	f.MustDo("create", "topic=open", "config.segment.bytes=1048576")
	plain := f.ProducerOf("open")
	transactional := f.ProducerOf("open", kgo.TransactionalID("open"), kgo.TransactionTimeout(15*time.Minute))
	produceBatches(f, plain, 30)
	f.Must(transactional.BeginTransaction())
	produceBatches(f, transactional, 1)
	produceBatches(f, plain, 300)
	f.Evict()
	evicted := len(f.Evicted("open"))
	if evicted < 4 {
		t.Fatalf("only %d segments are evicted", evicted)
	}

	f.Must(f.Broker.Stop())
	f.Must(f.Daemon.Stop())
	f.Must(network.Set(f.Ctx, proxy.Hang))
	f.Must(f.Daemon.Start(f.Ctx))
	f.Must(f.Broker.Start(f.Ctx))
	produceBatches(f, plain, 1)
	f.Must(f.DropPages()) // the next append reads from tierfs again
	produceBatches(f, plain, 1)

	f.MustDo("alter", "topic=open", "config.retention.bytes=3145728")
	f.Eventually("retention deletes the first segment", func() (bool, error) { return len(f.Evicted("open")) < evicted, nil })
	f.Must(f.DropPages())
	produceBatches(f, plain, 1)
	if len(f.Evicted("open")) == 0 {
		t.Error("the log does not start in an evicted segment")
	}
	if misses := f.Metric("tierfs_cache_misses_total"); misses != 0 {
		t.Errorf("%v reads needed the store", misses)
	}
	f.CheckOnline()
	f.Must(network.Set(f.Ctx, proxy.Pass))
	f.Must(transactional.EndTransaction(f.Ctx, kgo.TryCommit))
}

// produceBatches produces n batches of 16 KiB.
func produceBatches(f *fixture.Node, client *kgo.Client, n int) {
	f.T.Helper()
	for range n {
		f.Must(client.ProduceSync(f.Ctx, kgo.SliceRecord(bytes.Repeat([]byte{'x'}, 16<<10))).FirstErr())
	}
}
