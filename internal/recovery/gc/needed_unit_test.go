package gc_test

import (
	"errors"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/recovery/gc"
)

// keeps runs a plan that must leave some segments to other volumes.
func (w *world) keeps(name, kept string) {
	w.t.Helper()
	p := w.plan(name)
	w.same("kept", p.Kept, kept)
	if err := w.run(p); !errors.Is(err, gc.ErrNeeded) {
		w.t.Errorf("got %v", err)
	}
	if _, listed := w.list()[name]; !listed {
		w.t.Errorf("volume %s is no longer listed", name)
	}
}

// refuses checks that a removal is refused, and deletes nothing.
func (w *world) refuses(t gc.Target, want error) {
	w.t.Helper()
	p, before := w.prepare(t), w.Keys()
	if err := w.run(p); !errors.Is(err, want) || !errors.Is(p.Refusal, want) {
		w.t.Errorf("got %v, want %v", err, want)
	}
	w.same("keys", w.Keys(), before)
}

// The private objects that a clone reads stay until the clone is removed, which deletes none of them.
func TestCloneReadsPrivateObjects(t *testing.T) {
	for _, manifests := range []bool{true, false} {
		inWorld(t, func(w *world) {
			w.private(2)
			w.clone("p/clone", "p/v", false)
			if !manifests {
				w.do(w.Delete(w.t.Context(), w.keys("p/clone/", "manifest")...))
			}
			time.Sleep(time.Hour)
			segments := w.keys("p/v/t-0/")
			w.keeps("v", "map[clone:2]")
			w.remove("clone")
			w.same("segments", w.keys("p/v/t-0/"), segments)
			w.remove("v", "t-0: offsets 0 to 79")
			w.same("keys", w.Keys(), none)
		})
	}
}

// A fork under another prefix is found by its name.
func TestForkReadsPrivateObjects(t *testing.T) {
	for _, fork := range []string{"staging/v", "p/staging/v", "v", "teams/a/staging/v", "p/tests/2026/may/v"} {
		inWorld(t, func(w *world) {
			w.private(2)
			w.clone(fork, "p/v", false)
			w.keeps("v", "map["+fork+":2]")
			w.same("segments", len(w.keys(".log")), 2)
		})
	}
}
