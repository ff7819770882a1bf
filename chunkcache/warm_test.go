package chunkcache

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

func (f *fixture) warm(targets ...PrefetchTarget) (WarmResult, error) {
	return f.Warm(f.t.Context(), targets, func(int64) {})
}

// Warm fetches with background priority, and its chunks displace older ones and serve reads.
func TestWarm(t *testing.T) { bubble(t, testWarm) }

func testWarm(t *testing.T) {
	f := newFixture(t, func(o *Options) { o.Size = 4 << 20 })
	old, oldData := f.store.object("old", 3<<20, 3000)
	o, data := f.store.object("a", 3<<20, 3000)
	f.read(old, oldData, 0, old.Size)
	f.waitForBackground()
	f.store.set(func(s *fakeStore) {
		s.before = func(_ context.Context, g get) error {
			f.mu.Lock()
			defer f.mu.Unlock()
			if f.runningJobs(false) > 0 {
				t.Errorf("%v has a reader's priority", g)
			}
			return nil
		}
	})
	if r, err := f.warm(PrefetchTarget{Object: o}); err != nil || r.Cached != o.Size || r.Fetched != o.Size {
		t.Fatalf("%+v, %v", r, err)
	}
	f.trim()
	f.store.reset()
	f.read(o, data, 0, o.Size)
	f.waitForBackground()
	if gets := f.store.reset(); len(gets) != 0 {
		t.Errorf("a read after Warm fetched %v", gets)
	}
	f.consistent()
}

func TestWarmKeepsTheBeginning(t *testing.T) { bubble(t, testWarmKeepsTheBeginning) }

func testWarmKeepsTheBeginning(t *testing.T) {
	f := newFixture(t, func(o *Options) { o.Size = 2 << 20 })
	o, _ := f.store.object("a", 4<<20, 3000)
	r, err := f.warm(PrefetchTarget{Object: o})
	if err != nil || r.Cached != r.Fetched || r.Cached > r.Capacity || r.Cached < r.Capacity/2 {
		t.Fatalf("%+v, %v", r, err)
	}
	if !f.TryReadAt(o, make([]byte, r.Cached), 0) {
		t.Error("the beginning is not cached")
	}
}

// A lost object is reported, and does not keep later objects from being loaded.
func TestWarmSkipsALostObject(t *testing.T) { bubble(t, testWarmSkipsALostObject) }

func testWarmSkipsALostObject(t *testing.T) {
	f := newFixture(t, nil)
	o, _ := f.store.object("a", 1<<20, 3000)
	if r, err := f.warm(PrefetchTarget{Object: Object{Key: "missing", Size: 1 << 20}}, PrefetchTarget{Object: o}); !errors.Is(err, objstore.ErrNotFound) || r.Cached != o.Size {
		t.Errorf("%+v, %v", r, err)
	}
	f.waitForBackground()
	f.consistent()
}

// Purge finds the files of an earlier run, whose keys the cache does not know.
func TestPurgeAll(t *testing.T) { bubble(t, testPurgeAll) }

func testPurgeAll(t *testing.T) {
	f := newFixture(t, nil)
	o, data := f.store.object("a", 1<<20, 3000)
	f.read(o, data, 0, o.Size)
	f.waitForBackground()
	f.restart()
	if n, err := f.Purge(t.Context(), nil, true); err != nil || n != o.Size || len(f.files()) != 0 {
		t.Errorf("%d bytes, %v; left are %v", n, err, f.files())
	}
}

// Purge waits for a fetch in flight, but not for a store that hangs. The reader gets its bytes, and
// the cache does not keep them.
func TestPurgeDuringAFetch(t *testing.T) {
	for _, latency := range []time.Duration{time.Second, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, nil)
			o, data := f.store.object("a", 1<<20, 3000)
			f.store.before = func(context.Context, get) error {
				time.Sleep(latency)
				return nil
			}
			go f.read(o, data, 0, 100)
			synctest.Wait()
			began := time.Now()
			if n, err := f.Purge(t.Context(), []string{o.Key}, false); err != nil || n == 0 || time.Since(began) != min(latency, purgeTimeout) {
				t.Errorf("%d bytes, %v, after %v", n, err, time.Since(began))
			}
			time.Sleep(2 * latency)
			if s := f.Stats(); s.Bytes != 0 || f.store.count() != 1 {
				t.Errorf("%+v after %v", s, f.store.reset())
			}
		})
	}
}

// Warm stores its chunks also while other writes have used up their share of the memory.
func TestWarmWithABusyDisk(t *testing.T) { bubble(t, testWarmWithABusyDisk) }

func testWarmWithABusyDisk(t *testing.T) {
	f := newFixture(t, nil)
	o, _ := f.store.object("a", 1<<20, 3000)
	f.mu.Lock()
	f.writing = f.opts.Buffers
	f.mu.Unlock()
	if r, err := f.warm(PrefetchTarget{Object: o}); err != nil || r.Cached != o.Size || r.Fetched != o.Size {
		t.Errorf("%+v, %v", r, err)
	}
}
