//go:build system

package upload

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/internal/volume/retention"
	"github.com/tierfs/tierfs/upload/evict"
)

func anyOffset(uint64) bool { return true }

// smallDisk makes the disk nearly full while it has more local segments than the result, including
// the active ones. An eviction for space then frees one segment.
func (w *world) smallDisk() (capacity *atomic.Int64, path *atomic.Pointer[string]) {
	capacity, path = new(atomic.Int64), new(atomic.Pointer[string])
	capacity.Store(1000)
	path.Store(&w.path)
	w.opt.Retention.DiskHigh, w.opt.Retention.DiskLow = 50, 50
	w.opt.Disk = func() (evict.Disk, error) {
		local, err := filepath.Glob(filepath.Join(*path.Load(), "*", "*.log"))
		return evict.Disk{Used: 5000 + int64(len(local)) - capacity.Load(), Total: 10000}, err
	}
	return capacity, path
}

// evictedTable returns a replica that has become compacted after its four sealed segments were evicted.
func evictedTable(w *world, rule retention.Compaction) (r *table, capacity *atomic.Int64) {
	w.evictAtOnce()
	capacity, path := w.smallDisk()
	r = newTable(w, 1, membership.Sharing{}, rule)
	path.Store(&r.path)
	r.rollTimes(4)
	r.after(2 * time.Minute)
	r.want("t-0", "rrrrl")
	return r, capacity
}

func (r *table) wantOverflowing(want ...string) {
	r.t.Helper()
	if got := r.b.Status().Overflowing; !slices.Equal(got, want) {
		r.t.Errorf("overflowing: %v, want %v", got, want)
	}
}

func (r *table) restart() {
	r.crash()
	r.mount()
}

// The cleaner's output stays local while it fits, and only the excess is evicted. The daemon restarts
// when no segment is remote any more, and again during the overflow.
func TestOverflow(t *testing.T) {
	for name, backup := range map[string]bool{"with the backup": true, "without": false} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				r, capacity := evictedTable(w, retention.Compaction{Upload: backup, EvictIfFull: true})
				defer r.crash()
				r.pass(1, anyOffset)
				r.after(2 * time.Minute)
				r.want("t-0", map[bool]string{true: "uuuul", false: "lllll"}[backup])
				r.wantOverflowing()

				r.restart()
				capacity.Store(3)
				r.after(2 * time.Minute)
				r.want("t-0", "rruul")
				r.wantOverflowing("t-0")
				r.wantRecovered()

				r.restart()
				capacity.Store(1000)
				r.after(time.Hour)
				r.want("t-0", "rruul")
				r.wantOverflowing("t-0")

				r.pass(1, even)
				r.after(2 * time.Minute)
				r.wantOverflowing()
				r.wantWhy(layout.Compaction)
			})
		})
	}
}

func TestNoOverflow(t *testing.T) {
	allowed := retention.Compaction{EvictIfFull: true}
	for name, prepare := range map[string]func(r *table){
		"the rule forbids it":      func(r *table) { r.rule.Store(&retention.Compaction{}) },
		"eviction by usage is off": func(r *table) { r.b.Tune(Tuning{}) },
		"tiering was turned off":   func(r *table) { r.do(r.partition("t-0").EndTiering()) },
		"paused":                   func(r *table) { r.b.Gate.Pause() },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				r, capacity := evictedTable(w, allowed)
				defer r.crash()
				r.pass(1, anyOffset)
				prepare(r)
				capacity.Store(1)
				r.after(time.Hour)
				r.want("t-0", "lllll")
				r.wantOverflowing()
			})
		})
	}

	t.Run("no segment was remote", func(t *testing.T) {
		bubble(t, func(w *world) {
			capacity, path := w.smallDisk()
			r := newTable(w, 1, membership.Sharing{}, retention.Compaction{EvictIfFull: true, Policy: retention.PolicyCompact})
			defer r.crash()
			path.Store(&r.path)
			r.rollTimes(2)
			r.pass(1, anyOffset)
			capacity.Store(1)
			r.after(time.Hour)
			r.want("t-0", "lll")
			r.wantOverflowing()
		})
	})
}

// Other topics are evicted first, although their records are newer.
func TestOverflowIsTheLastResort(t *testing.T) {
	bubble(t, func(w *world) {
		r, capacity := evictedTable(w, retention.Compaction{Upload: true, EvictIfFull: true})
		defer r.crash()
		r.pass(1, anyOffset)
		r.crash()
		r.opt.Retention.For = func(string) evict.Rule {
			return evict.Rule{Tiered: true, Age: time.Duration(evict.Unlimited), Size: evict.Unlimited}
		}
		r.fill("u-0", 2)
		r.checkpoint(map[string]uint64{"t-0": 16, "u-0": 2 * perSegment}) // uncommitted segments are no backlog
		r.mount()
		r.after(2 * time.Minute)

		capacity.Store(6)
		r.after(time.Minute)
		r.want("u-0", "rrl")
		r.want("t-0", "uuuul")

		capacity.Store(5)
		r.after(time.Minute)
		r.want("t-0", "ruuul")
	})
}

// The backlog of another topic will free the space, however long its uploads take.
func TestBacklogIsNoOverflow(t *testing.T) {
	bubble(t, func(w *world) {
		r, capacity := evictedTable(w, retention.Compaction{EvictIfFull: true})
		defer r.crash()
		r.pass(1, anyOffset)
		r.crash()
		r.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "put" && strings.HasSuffix(key, ".log") {
				time.Sleep(20 * time.Second)
			}
			return nil
		})
		r.fill("u-0", 2)
		r.checkpoint(map[string]uint64{"t-0": 16, "u-0": 2 * perSegment}) // uncommitted segments are no backlog
		capacity.Store(6)
		r.mount()

		r.after(15 * time.Second)
		r.wantOverflowing()
		r.after(2 * time.Minute)
		r.want("u-0", "rrl")
		r.want("t-0", "lllll")
	})
}

// A write of the cleaner waits only while the disk is nearly full and the partition has something to
// evict. It starts the evictions before their next tick.
func TestCleanerWaitsForEvictions(t *testing.T) {
	bubble(t, func(w *world) {
		r, capacity := evictedTable(w, retention.Compaction{EvictIfFull: true})
		defer r.crash()
		r.pass(1, anyOffset)
		name := r.segments[0].name(".log.cleaned")
		r.put(name, nil)
		output, err := r.v.Namespace.Lookup(r.dir("t-0"), name)
		r.do(err)
		defer output.File.Release()
		waits := func(f *volume.File) bool {
			began := time.Now()
			f.Pace(w.t.Context())
			return time.Since(began) > 0
		}
		active := r.partition("t-0").Segments()[4].File
		if !volume.Paced(output.File) || volume.Paced(active) || waits(output.File) {
			t.Error("the wrong writes are paced on a disk with free space")
		}

		// A partition that is all local does not grow, so it waits only once it overflows.
		capacity.Store(0)
		if waits(output.File) {
			t.Error("the cleaner waits before the overflow")
		}
		r.store.SetHook(func(context.Context, string, string) error {
			time.Sleep(time.Second)
			return nil
		})
		r.after(time.Millisecond)
		if waits(active) || !waits(output.File) {
			t.Error("the wrong writes wait on a nearly full disk")
		}
		r.wantOverflowing("t-0")

		r.after(time.Minute)
		r.want("t-0", "rrrrl")
		if waits(output.File) {
			t.Error("the cleaner waits although nothing is left to evict")
		}
	})
}
