//go:build system

package gc_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/recovery/gc"
)

func TestReplicaWithoutReference(t *testing.T) {
	inWorld(t, func(w *world) {
		w.lost("a", 3)
		w.lost("b", 2)
		w.do(w.Delete(w.t.Context(), w.refs("p/b")[0]))
		w.same("lost", w.plan("a").Lost, "[t-0: offsets 80 to 119]")
		w.keeps("a", "map[b:1]")
		w.same("segments and references", []int{len(w.keys(".log")), len(w.refs("p/a"))}, "[2 1]")
		w.do(w.run(w.plan("b")))
		w.do(w.run(w.plan("a")))
		w.same("keys", w.Keys(), none)
	})
}

// A clone that has yet to take references of its own relies on those of its original.
func TestCloneReliesOnReferences(t *testing.T) {
	inWorld(t, func(w *world) {
		w.lost("a", 2)
		w.lost("b", 2)
		w.clone("p/clone", "p/a", false)
		time.Sleep(time.Hour)
		w.keeps("a", "map[clone:2]")
		w.remove("clone")
		w.same("references", len(w.refs("p/a")), 2)
	})
}

// An upload without any reference stays if a manifest names it, or another volume may need it.
func TestUnreferencedUploads(t *testing.T) {
	for _, manifests := range []bool{true, false} {
		inWorld(t, func(w *world) {
			w.lost("a", 1)
			w.lost("b", 2)
			w.do(w.Delete(w.t.Context(), w.keys(".ref")...))
			if !manifests {
				w.do(w.Delete(w.t.Context(), w.keys("manifest")...))
			}
			w.remove("a")
			w.same("segments", len(w.keys(".log")), 2)
		})
	}
}

// Under a released version, a volume whose prefix was changed keeps using its old objects.
func TestChangedPrefix(t *testing.T) {
	for name, fill := range map[string]func(w *world){
		"private": func(w *world) { w.private(2) },
		"shared":  func(w *world) { w.lost("v", 2); w.asReleased() },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				fill(w)
				time.Sleep(30 * 24 * time.Hour)
				owner := w.owner("p/v")
				owner.Epoch++
				w.derive("q/v", "p/v", owner, false)
				w.refuses(gc.Target{Volume: "v"}, gc.ErrInUse)
				w.do(w.Delete(w.t.Context(), w.keys("q/v/", "manifest")...))
				w.refuses(gc.Target{Volume: "v"}, gc.ErrInUse)
			})
		})
	}
}

// gc works on a copy and on its original, and neither run changes the other.
func TestCopiedBucket(t *testing.T) {
	for name, change := range map[string]func(w *world){
		"as it is":          func(*world) {},
		"released version":  (*world).asReleased,
		"without manifests": func(w *world) { w.do(w.Delete(w.t.Context(), w.keys("manifest")...)) },
	} {
		for _, prefixes := range [][2]string{{"copy", "p"}, {"p", "copy"}} {
			t.Run(name+" "+prefixes[0], func(t *testing.T) {
				inWorld(t, func(w *world) {
					w.lost("a", 3)
					w.lost("b", 2)
					change(w)
					w.copyTo("copy")
					time.Sleep(time.Hour)
					other := slices.DeleteFunc(w.Keys(), func(key string) bool { return !strings.HasPrefix(key, prefixes[1]+"/") })
					w.opt.Prefix, w.opt.SharePrefix = prefixes[0], prefixes[0]
					w.same("segments", w.list()["a"].Segments, 3)
					w.remove("a", "t-0: offsets 80 to 119")
					w.remove("b", "t-0: offsets 0 to 79")
					w.same("keys", w.Keys(), other)
				})
			})
		}
	}
}

// A copy of the volumes alone, used with the original's share prefix, has no references.
func TestCopyWithOriginalSharePrefix(t *testing.T) {
	inWorld(t, func(w *world) {
		w.lost("a", 2)
		before := w.Keys()
		w.copyTo("copy")
		w.do(w.Delete(w.t.Context(), w.keys("copy/_shared/")...))
		time.Sleep(time.Hour)
		w.opt.Prefix = "copy"
		w.remove("a")
		w.same("keys", w.Keys(), before)
	})
}

// The removal of a clone deletes its own objects and references, and nothing else.
func TestRemoveClone(t *testing.T) {
	for _, tc := range []struct{ prefix, name string }{{"p", "clone"}, {"staging", "a"}} {
		t.Run(tc.prefix, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.lost("a", 3)
				w.clone(tc.prefix+"/"+tc.name, "p/a", true)
				w.do(w.Delete(w.t.Context(), w.refs("p/a")[0])) // as by retention
				w.do(w.Delete(w.t.Context(), w.keys("p/a/", "manifest")...))
				own := slices.Concat(w.keys(tc.prefix+"/"+tc.name+"/"), w.refs(tc.prefix+"/"+tc.name))
				want := slices.DeleteFunc(w.Keys(), func(key string) bool { return slices.Contains(own, key) })
				time.Sleep(time.Hour)
				w.opt.Prefix, w.opt.SharePrefix = tc.prefix, tc.prefix
				w.remove(tc.name, "t-0: offsets 0 to 39")
				w.same("keys", w.Keys(), want)
			})
		})
	}
}

// A clone that outlives its cluster takes the shared segments along: no sweep would find them.
func TestCloneIsLast(t *testing.T) {
	inWorld(t, func(w *world) {
		w.lost("a", 2)
		w.clone("p/clone", "p/a", true)
		time.Sleep(time.Hour)
		w.remove("a", "t-0: offsets 0 to 79") // only a restore of the clone would return them
		w.same("segments", len(w.keys(".log")), 2)
		w.remove("clone", "t-0: offsets 0 to 79")
		w.same("keys", w.Keys(), none)
	})
}
