//go:build system

package upload

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/upload/evict"
)

// The objects of deleted segments stay for the whole grace period, and are then deleted in batches.
func TestGC(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 25)
		w.checkpoint(map[string]uint64{"a-0": 100})
		w.commit(everything)
		w.opt.DeleteBatch = 10
		w.opt.Retention.For = fixed(evict.Rule{Tiered: true})
		w.open()
		w.after(time.Minute)
		w.want("a-0", strings.Repeat("r", 10)+strings.Repeat("u", 15)+"l")
		objects := len(w.objects())
		for i := range 24 { // both remote and uploaded segments
			w.deleteSegment("a-0", uint64(i*perSegment))
		}
		w.after(59*time.Minute + 59*time.Second)
		if n := len(w.objects()); n != objects {
			t.Fatalf("%d objects of %d before the end of the grace", n, objects)
		}
		w.after(2 * time.Second)
		if n := len(w.objects()); n != 1+2 || len(w.v.Deletions.Pending()) != 0 {
			t.Errorf("%d objects and %d tombstones after the grace", n, len(w.v.Deletions.Pending()))
		}
		if n := w.store.Count("delete"); n != 3 {
			t.Errorf("%d batches of at most 10 for 24 uploads", n)
		}
	})
}

// A pause, a failing store and an open handle each delay the deletion of an object, which
// follows when they end.
func TestGCWaits(t *testing.T) {
	for _, c := range []struct {
		name string
		hold func(w *world) (release func())
	}{
		{"for Resume", func(w *world) func() {
			w.b.Gate.Pause()
			return w.b.Gate.Resume
		}},
		{"for the store", func(w *world) func() {
			w.store.SetHook(func(_ context.Context, op, _ string) error {
				if op == "delete" {
					return objstore.ErrTransient
				}
				return nil
			})
			return func() { w.store.SetHook(nil) }
		}},
		{"for the last open handle", func(w *world) func() {
			d := w.dir("a-0")
			e, err := w.v.Namespace.Lookup(d, filepath.Base(logName("a-0", 0)))
			w.do(err)
			e.File.Opened(false)
			return func() {
				e.File.Closed(false)
				e.File.Release()
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubble(t, func(w *world) {
				w.fill("a-0", 1)
				w.checkpoint(everything)
				w.opt.Retention.For = fixed(evict.Rule{Tiered: true})
				w.open()
				w.after(15 * time.Second)
				w.want("a-0", "rl")
				release := c.hold(w)
				w.deleteSegment("a-0", 0)
				w.after(2 * time.Hour)
				if n := len(w.objects()); n != 3 {
					t.Fatalf("%d objects left", n)
				}
				if c.name == "for the last open handle" {
					w.after(time.Minute)
				}
				release()
				w.after(time.Minute + 10*time.Second)
				if keys := w.objects(); len(keys) != 1 {
					t.Errorf("objects left: %v", keys)
				}
			})
		})
	}
}

// objects returns all keys except those of heartbeats.
func (w *world) objects() []string {
	return slices.DeleteFunc(w.store.Keys(), func(key string) bool { return strings.Contains(key, "/.tierfs/") })
}

// A tombstone with a time in the future, as after the clock was set back, waits for exactly one
// grace period. The clock of a synctest bubble is years behind the disk's timestamps.
func TestGCClockSetBack(t *testing.T) {
	bubble(t, func(w *world) {
		w.evicted("a-0")
		w.deleteSegment("a-0", 0)
		w.close()
		w.open()
		w.after(59 * time.Minute)
		waiting := len(w.v.Deletions.Pending())
		w.after(2 * time.Minute)
		if left := len(w.v.Deletions.Pending()); waiting != 1 || left != 0 {
			t.Errorf("%d tombstones before the end of the grace, %d after it", waiting, left)
		}
	})
}
