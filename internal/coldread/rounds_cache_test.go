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
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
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
			for _, n := range seedtest.Rand(t).Perm(partitions)[:c.read] {
				r := Request{Segment: new(Segment), Partition: partitionDir(n), Object: targets[n].Object, Buf: make([]byte, 4096)}
				r.IsOldest = func(int64) bool { return false }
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

// lookUpTime makes the READs with which Kafka looks up a time in some of a topic's partitions, in an
// arbitrary order: a batch header, and then the batch with the kernel's read-ahead. It returns how many
// times the store's latency has passed, and the bytes that were downloaded.
func lookUpTime(t *testing.T, oldest bool, read, partitions int) (waits int, downloaded int64) {
	const batchRead = 80 << 10
	synctest.Test(t, func(t *testing.T) {
		cache, store := newHighLatencyCache(t, chunkcache.Options{FirstFetch: 96 << 10, Concurrency: 96, SizePercent: 100})
		var targets []chunkcache.PrefetchTarget
		for n := range partitions {
			object := chunkcache.Object{Key: fmt.Sprint(n), Size: 96 << 10, Label: "topic"}
			targets = append(targets, chunkcache.PrefetchTarget{Object: object, Exact: oldest})
		}
		k := newFakeKafka(t, since45)
		k.opt.Cache, k.opt.PrefetchTargets = cache, cache.PrefetchHeaders
		ctx := k.context(k.handler, 0, 0)

		began := time.Now()
		for _, n := range rand.New(rand.NewPCG(1, 2)).Perm(partitions)[:read] {
			r := Request{Segment: new(Segment), Partition: partitionDir(n), Object: targets[n].Object}
			r.IsOldest = func(off int64) bool { return oldest && off == 0 }
			r.Predict = func(int64) []chunkcache.PrefetchTarget { return claimedOnce(targets) }

			k.set(Caller(ctx), pread(shortHeader))
			r.Buf = make([]byte, shortHeader)
			if err := k.Read(ctx, r); err != nil {
				t.Fatal(err)
			}

			k.set(Caller(ctx), pread(batchRead))
			r.Buf = make([]byte, batchRead)
			if err := k.Read(ctx, r); err != nil {
				t.Fatal(err)
			}
		}
		waits = int(time.Since(began) / (30 * time.Millisecond))

		time.Sleep(time.Second) // count the fetches that are still in flight
		downloaded = store.bytes.Load()
	})
	t.Logf("oldest: %v; %d of %d partitions: %d waits, %d KiB", oldest, read, partitions, waits, downloaded>>10)
	return waits, downloaded
}

// claimedOnce returns a copy of targets, each of which can be claimed once.
func claimedOnce(targets []chunkcache.PrefetchTarget) []chunkcache.PrefetchTarget {
	targets = slices.Clone(targets)
	for i := range targets {
		var claimed atomic.Bool
		targets[i].Claim = func() bool { return !claimed.Swap(true) }
	}
	return targets
}

// A lookup of a time before the oldest record waits about as often as one in the middle of the log.
// With 1,000 partitions and a latency of 100 ms, both take at most half of a client's 30 s.
func TestTimeLookupIsFast(t *testing.T) {
	for partitions, most := range map[int]int{100: 15, 1000: 150} {
		middle, _ := lookUpTime(t, false, partitions, partitions)
		oldest, _ := lookUpTime(t, true, partitions, partitions)
		if oldest > middle*3/2 || max(oldest, middle) > most {
			t.Errorf("%d partitions: %d waits before the oldest record, and %d in the middle; want at most %d",
				partitions, oldest, middle, most)
		}
	}
}

// A lookup in one partition prefetches no more than the headers of the others.
func TestTimeLookupInOnePartition(t *testing.T) {
	const most = 96<<10 + maxTargets*64<<10
	if _, downloaded := lookUpTime(t, true, 1, 2*maxTargets); downloaded > most {
		t.Errorf("%d bytes were downloaded, want at most %d", downloaded, most)
	}
}
