//go:build system

package upload

import (
	"context"
	"errors"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/evict"
)

// evicted sets up a volume whose sealed segments are all remote, with the background loops running.
func (w *world) evicted(partitions ...string) {
	w.t.Helper()
	for _, p := range partitions {
		w.fill(p, 3)
	}
	w.checkpoint(everything)
	if disk, _ := w.opt.Disk(); disk.Total < 1<<20 { // the test has not set the disk size
		w.opt.Disk = func() (evict.Disk, error) { return evict.Disk{Used: 1, Total: 100 << 20}, nil }
	}
	w.open()
	_, err := w.b.Evictor.EvictNow(w.t.Context(), nil, true, nil)
	w.do(err)
	for _, p := range partitions {
		w.want(p, "rrrl")
	}
}

func only(topic string) func(string) bool { return func(t string) bool { return t == topic } }

// The oldest segments of a topic are fetched first, whatever their partition.
func TestRehydrateOldestFirst(t *testing.T) {
	bubble(t, func(w *world) {
		w.evicted("a-0", "a-1", "a-2", "a-3")
		var mu sync.Mutex
		waves := map[int64][]string{} // by the second in which the downloads begin
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "get" && path.Ext(key) == bucket.LogSuffix {
				stem, _, _ := strings.Cut(path.Base(key), "-")
				mu.Lock()
				now := time.Now().Unix()
				waves[now] = append(waves[now], stem)
				mu.Unlock()
				time.Sleep(time.Second)
			}
			return nil
		})
		_, err := w.b.Evictor.Rehydrate(w.t.Context(), evict.RehydrateOptions{})

		var stems []string
		for _, second := range slices.Sorted(maps.Keys(waves)) {
			slices.Sort(waves[second])
			stems = append(stems, waves[second]...)
		}
		if err != nil || len(stems) != 4*3 || len(waves) < 2 || !slices.IsSorted(stems) {
			t.Errorf("fetched %v, %v", stems, err)
		}
	})
}

// Rehydrated segments stay local for a day, although retention keeps nothing local.
func TestRehydrate(t *testing.T) {
	bubble(t, func(w *world) {
		w.opt.Retention.For = func(string) evict.Rule { return evict.Rule{Tiered: true} }
		w.evicted("a-0", "b-0")
		var done, total int64
		r, err := w.b.Evictor.Rehydrate(w.t.Context(), evict.RehydrateOptions{Topics: only("a"), Progress: func(d, t int64) { done, total = d, t }})
		w.do(err)
		three := evict.Amount{Segments: 3, Bytes: 3 * segmentSize}
		if r.Back != three || r.GivenUp.Segments != 0 || len(r.Stayed) != 0 || done != total || total != three.Bytes {
			t.Errorf("%+v, progress %d of %d", r, done, total)
		}
		w.after(23 * time.Hour)
		w.want("a-0", "uuul")
		w.want("b-0", "rrrl")
		w.after(2 * time.Hour)
		w.want("a-0", "rrrl")
	})
}

// The evictor selects its segments first, and then evicts them one at a time. A segment that is
// rehydrated between the selection and its turn stays local too.
func TestRehydrateDuringEvictorPass(t *testing.T) {
	bubble(t, func(w *world) {
		w.opt.Disk = func() (evict.Disk, error) { return evict.Disk{Used: 1, Total: 100 << 20}, nil }
		changeRule := w.changingRule(keepAll().For(""))
		w.fill("a-0", 3)
		w.checkpoint(everything)
		w.open()
		w.after(time.Hour)
		w.want("a-0", "uuul")

		var blocked atomic.Bool
		resume := make(chan struct{})
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "head" && path.Ext(key) == bucket.LogSuffix && blocked.CompareAndSwap(false, true) {
				<-resume
			}
			return nil
		})
		changeRule(evict.Rule{Tiered: true})
		w.after(0)
		if !blocked.Load() {
			t.Error("the evictor has not begun to evict the first segment")
		}
		p := w.partition("a-0")
		err := w.v.Transfers.Evict(w.t.Context(), p, p.Segments()[1])
		r, backErr := w.b.Evictor.Rehydrate(w.t.Context(), evict.RehydrateOptions{})
		close(resume)
		if err != nil || backErr != nil || r.Back.Segments != 1 {
			t.Errorf("eviction: %v; rehydration: %+v, %v", err, r, backErr)
		}
		w.after(23 * time.Hour)
		w.want("a-0", "rurl")
		w.after(2 * time.Hour)
		w.want("a-0", "rrrl")
	})
}

// A topic whose tiering has ended is neither uploaded nor evicted again, even after a restart and
// in new partitions. Its objects, and no others, are deleted after the grace period.
func TestRehydrateOff(t *testing.T) {
	bubble(t, func(w *world) {
		w.evicted("a-0", "b-0")
		r, err := w.b.Evictor.Rehydrate(w.t.Context(), evict.RehydrateOptions{Topics: only("a"), Off: true})
		w.do(err)
		if r.Back.Segments != 3 || r.GivenUp.Segments != 3 || r.Partitions != 1 {
			t.Errorf("%+v", r)
		}
		w.want("a-0", "llll")
		if n := len(w.objectsOf("a-0")); n == 0 {
			t.Error("the objects went before their grace")
		}
		w.after(2 * time.Hour)
		if left := w.objectsOf("a-0"); len(left) != 0 {
			t.Errorf("objects stay: %v", left)
		}
		if n := len(w.objectsOf("b-0")); n != 6 {
			t.Errorf("the other topic has %d objects", n)
		}
		w.do(os.Mkdir(filepath.Join(w.path, "a-1"), 0o755))
		f := w.create("a-1", "00000000000000000000.log", nil)
		defer f.close()
		if why := w.partition("a-1").Reason(); why != status.ReasonTieringOff {
			t.Errorf("a new partition: %q", why)
		}
		w.halt()
		w.do(w.v.Close())
		w.open()
		w.after(time.Minute)
		_, err = w.b.Evictor.EvictNow(w.t.Context(), nil, true, nil)
		w.do(err)
		w.want("a-0", "llll")
		if why := w.partition("a-1").Reason(); why != status.ReasonTieringOff {
			t.Errorf("after a restart: %q", why)
		}
	})
}

func (w *world) objectsOf(partition string) (keys []string) {
	w.t.Helper()
	for _, key := range w.store.Keys() {
		if strings.Contains(key, "/"+partition+"/") {
			keys = append(keys, key)
		}
	}
	return keys
}

// If not all segments fit on the disk, nothing changes and the error contains the sizes.
func TestRehydrateNoSpace(t *testing.T) {
	bubble(t, func(w *world) {
		var used atomic.Int64
		const total = 100 << 20
		w.opt.Disk = func() (evict.Disk, error) { return evict.Disk{Used: used.Load(), Total: total}, nil }
		w.opt.Retention.DiskHigh = 90
		w.evicted("a-0")
		used.Store(total/100*90 - 2*segmentSize)
		_, err := w.b.Evictor.Rehydrate(w.t.Context(), evict.RehydrateOptions{Off: true})
		var noSpace *evict.NoSpaceError
		if !errors.As(err, &noSpace) || *noSpace != (evict.NoSpaceError{Segments: 3, Need: 3 * segmentSize, Free: 2 * segmentSize, Percent: 90}) {
			t.Errorf("%v", err)
		}
		w.want("a-0", "rrrl")
		if why := w.partition("a-0").Reason(); why != "" {
			t.Errorf("tiering has ended: %s", why)
		}
	})
}

// An interrupted call leaves only complete segments, and the next call continues.
func TestRehydrateInterrupted(t *testing.T) {
	bubble(t, func(w *world) {
		w.evicted("a-0")
		ctx, cancel := context.WithCancel(w.t.Context())
		defer cancel()
		w.store.SetHook(func(ctx context.Context, op, key string) error {
			if op == "get" && strings.Contains(key, "/00000000000000000020-") {
				cancel()
				<-ctx.Done()
				return ctx.Err()
			}
			return nil
		})
		if _, err := w.b.Evictor.Rehydrate(ctx, evict.RehydrateOptions{Off: true}); !errors.Is(err, context.Canceled) {
			t.Errorf("%v", err)
		}
		w.store.SetHook(nil)
		if s := w.states("a-0"); s[2] != 'r' {
			t.Errorf("segments are %s", s)
		}
		r, err := w.b.Evictor.Rehydrate(w.t.Context(), evict.RehydrateOptions{Off: true})
		w.do(err)
		w.want("a-0", "llll")
		if r.Back.Segments < 1 {
			t.Errorf("%+v", r)
		}
	})
}

// A lost object keeps only its own segment remote, and an outage of a minute keeps none remote.
func TestRehydrateFailures(t *testing.T) {
	bubble(t, func(w *world) {
		w.evicted("a-0")
		back := time.Now().Add(time.Minute)
		w.store.SetHook(func(_ context.Context, op, key string) error {
			switch {
			case op == "get" && strings.Contains(key, "/00000000000000000010-"):
				return objstore.ErrNotFound
			case time.Now().Before(back):
				return objstore.ErrTransient
			}
			return nil
		})
		r, err := w.b.Evictor.Rehydrate(w.t.Context(), evict.RehydrateOptions{})
		w.do(err)
		w.want("a-0", "urul")
		if want := map[layout.Reason]evict.Amount{status.ReasonLost: {Segments: 1, Bytes: segmentSize}}; !maps.Equal(r.Stayed, want) {
			t.Errorf("stayed %v", r.Stayed)
		}
		if _, err := w.b.Evictor.Rehydrate(w.t.Context(), evict.RehydrateOptions{Topics: only("none")}); !errors.Is(err, evict.ErrNoTopic) {
			t.Errorf("%v", err)
		}
	})
}

// A new daemon does not know which segments the previous one has rehydrated. The repeated request
// must keep those local too.
func TestRehydrateKeepsLocalSegments(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 3)
		w.checkpoint(everything)
		w.opt.Retention.For = func(string) evict.Rule { return evict.Rule{Tiered: true, Age: 2 * time.Hour, Size: evict.Unlimited} }
		w.open()
		w.after(time.Minute)
		w.want("a-0", "uuul")

		_, err := w.b.Evictor.Rehydrate(w.t.Context(), evict.RehydrateOptions{Resumed: true})
		w.do(err)

		w.after(3 * time.Hour)
		w.want("a-0", "uuul")
		w.after(evict.RehydratedRetention)
		w.want("a-0", "rrrl")
	})
}
