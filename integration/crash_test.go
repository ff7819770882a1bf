package integration

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/kafka"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// durableTopic is a topic whose acknowledged records are on disk, because the broker flushes every
// batch before it responds.
var durableTopic = []string{"topic=durable", "partitions=3", "min=1000", "max=5000", "config.flush.messages=1", "config.segment.bytes=1048576"}

// load starts a producer, waits until segments have been evicted behind it, and leaves it running.
func (f *fixture) load() *kafka.Call {
	f.t.Helper()
	f.do("create", durableTopic...)
	f.do("produce", "topic=durable", "records=3000", "batch=65536")
	run := f.produceDurable()
	f.must(run.Acked(f.ctx, 100))
	f.evict()
	if len(f.remote()) == 0 {
		f.t.Fatal("nothing was evicted under load")
	}
	return run
}

// produceDurable produces until it is stopped, some 60 batches a second. No record fails because
// the machine is slow.
func (f *fixture) produceDurable() *kafka.Call {
	// a slow disk has little to catch up with
	return f.Go("produce", "topic=durable", "rate=300", "linger=50", "timeout=1200000", "buffer=4194304")
}

// finish stops the producer, evicts again, and reads everything that was acknowledged. refused is
// how many records at most the broker may have refused.
func (f *fixture) finish(run *kafka.Call, evicted map[string]int64, sizes map[string]attributes, refused int64) {
	f.t.Helper()
	unchanged(f.t, evicted, restrict(f.remote(), evicted))
	unchanged(f.t, restrict(sizes, evicted), restrict(f.segments(), evicted))
	r, err := run.Stop(f.ctx)
	f.must(err)
	if r.Int("failed") > refused {
		f.t.Errorf("records failed: %v", r)
	}
	f.evict()
	f.must(f.DropPages())
	f.t.Logf("produced %v, consumed %v", r, f.do("consume", "topic=durable"))
	if dirs := f.do("logdirs"); dirs.Int("offline") != 0 {
		f.t.Errorf("a log directory is offline: %v", dirs)
	}
	if n := f.metric("tierfs_batch_checksum_failures_total"); n != 0 {
		f.t.Errorf("%v batches from the store were wrong", n)
	}
}

// restrict keeps those entries of m that are in by, too.
func restrict[V, W any](m map[string]V, by map[string]W) map[string]V {
	kept := map[string]V{}
	for path, value := range m {
		if _, ok := by[path]; ok {
			kept[path] = value
		}
	}
	return kept
}

// inFlight is an upper bound on a producer's unacknowledged records, which fill 5 batches of 16
// KiB.
const inFlight = 5 * 16384 / 1000

// TestKilled checks that acknowledged records and evicted segments survive a SIGKILL under load,
// first of the broker and then of tierfs. Without tierfs, the broker halts as it does on a failed
// disk, and may fail in-flight requests with a non-retriable error. Both are then restarted.
func TestKilled(t *testing.T) {
	t.Parallel()
	f := newFixture(t, fsStore(t), rig.Options{Binary: checked})
	f.up()
	run := f.load()
	evicted, sizes := f.remote(), f.segments()
	f.must(f.Broker.Kill())
	f.must(f.Broker.Start(f.ctx))
	f.must(run.More(f.ctx, 600))
	if r, err := run.Stop(f.ctx); err != nil || r.Int("failed") != 0 {
		t.Errorf("a killed broker has refused records: %v, %v", r, err)
	}
	unchanged(f.t, evicted, restrict(f.remote(), evicted))

	run = f.produceDurable()
	f.must(run.More(f.ctx, 200))
	f.must(f.Daemon.Kill())
	f.awaitHalt()
	f.must(f.Daemon.Start(f.ctx))
	f.must(f.Broker.Start(f.ctx))
	f.must(run.More(f.ctx, 600))
	f.finish(run, evicted, sizes, inFlight)
}

// TestDeletedTopic shows that the broker's delete reaches the store, after the grace and for this
// topic only. Other tests delete from a directory (TestBrokersOwnWork).
func TestDeletedTopic(t *testing.T) {
	t.Parallel()
	tested := stores[1:]
	if soak() {
		tested = stores
	}
	for _, store := range tested {
		t.Run(store.name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t, store.open(t), rig.Options{Binary: checked, Settings: "[retention]\ndelete_grace = \"2 s\"\n"})
			f.up()
			for _, name := range []string{"kept", "gone"} {
				f.do("create", "topic="+name, "partitions=2", "config.segment.bytes=1048576")
				f.do("produce", "topic="+name, "records=8000")
			}
			f.evict()
			kept, gone := f.objects("kept-"), f.objects("gone-")
			if len(kept) < 4 || len(gone) < 4 {
				f.t.Fatalf("objects: %v, %v", kept, gone)
			}
			f.do("delete", "topic=gone")
			f.eventually("objects of the deleted topic go", func() (bool, error) {
				left, err := f.store.Objects("gone-", "")
				return len(left) == 0, err
			})
			f.eventually("directories of the deleted topic go", func() (bool, error) {
				found := false
				for path := range f.segments() {
					found = found || strings.HasPrefix(path, "gone-")
				}
				return !found, nil
			})
			unchanged(f.t, kept, f.objects("kept-"))
			f.must(f.DropPages())
			f.do("consume", "topic=kept")

			f.do("create", "topic=gone", "partitions=1") // a new topic with the same name has separate data
			f.do("produce", "topic=gone", "records=2000")
			f.do("consume", "topic=gone")
		})
	}
}

// objects returns the sizes of a topic's objects, including sidecar objects.
func (f *fixture) objects(part string) map[string]int64 {
	f.t.Helper()
	all, err := f.store.Objects(part, "")
	f.must(err)
	return all
}
