package coldread

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/objstore"
)

// highLatencyStore responds to each GET after 30 ms with zeros.
type highLatencyStore struct {
	objstore.Store
	gets  atomic.Int64
	bytes atomic.Int64
}

func (s *highLatencyStore) GetRange(_ context.Context, _ string, _, n int64) (io.ReadCloser, error) {
	s.gets.Add(1)
	s.bytes.Add(n)
	time.Sleep(30 * time.Millisecond)
	return io.NopCloser(bytes.NewReader(make([]byte, n))), nil
}

// newHighLatencyCache returns an empty cache of a highLatencyStore. The cache is closed when the test ends.
func newHighLatencyCache(t *testing.T, opt chunkcache.Options) (*chunkcache.Cache, *highLatencyStore) {
	t.Helper()
	dir, err := unix.Open(t.TempDir(), unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Close(dir) })
	store := new(highLatencyStore)
	opt.Dir, opt.Store = dir, store
	cache, err := chunkcache.New(opt)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cache.Close(); err != nil {
			t.Error(err)
		}
	})
	return cache, store
}

// TestFetchRoundIsFast checks that a broker that reads 100 partitions in any order waits for only a
// tenth as many store responses, and that a consumer of few partitions causes few fetches. The
// bubble's clock counts only the store's latency.
func TestFetchRoundIsFast(t *testing.T) {
	const partitions = 100
	for _, c := range []struct {
		read     int           // partitions that the consumer has
		most     time.Duration // the limit for all its reads together
		mostGets int64
	}{{partitions, 450 * time.Millisecond, 5 * partitions / 2}, {3, 100 * time.Millisecond, partitions + 6}} {
		synctest.Test(t, func(t *testing.T) {
			cache, store := newHighLatencyCache(t, chunkcache.Options{FirstFetch: 160 << 10, FirstAnswer: 64 << 10, ChunkSize: 256 << 10})
			var targets []chunkcache.PrefetchTarget
			for n := range partitions {
				targets = append(targets, chunkcache.PrefetchTarget{Object: chunkcache.Object{Key: fmt.Sprint(n), Size: 256 << 10, Label: "topic"}})
			}
			p := newPolicy(t, layout.Kafka, func(o *Options) { o.Cache, o.PrefetchTargets = cache, cache.PrefetchHeaders })
			ctx := nameThread(t, "request-handler")
			p.Opened(Caller(ctx), Opening{Segment: new(Segment), Created: true})
			began := time.Now()
			for _, n := range rand.Perm(partitions)[:c.read] {
				r := Request{Segment: new(Segment), Object: targets[n].Object, Buf: make([]byte, 4096)}
				r.Predict = func(int64) []chunkcache.PrefetchTarget { return slices.Clone(targets) }
				if err := p.Read(ctx, r); err != nil {
					t.Fatal(err)
				}
			}
			took := time.Since(began)
			time.Sleep(time.Second) // count the fetches that are still in flight
			t.Logf("%d partitions: %v, %d GETs of %d KiB", c.read, took, store.gets.Load(), store.bytes.Load()>>10)
			if gets := store.gets.Load(); took > c.most || gets > c.mostGets {
				t.Errorf("%d partitions: %v, %d GETs; want at most %v and %d", c.read, took, gets, c.most, c.mostGets)
			}
		})
	}
}
