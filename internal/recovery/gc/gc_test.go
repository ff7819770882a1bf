//go:build system

package gc_test

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/recovery/gc"
	"github.com/tierfs/tierfs/marker"
)

// The list counts shared segments, also without manifests, and what only a silent volume keeps.
func TestList(t *testing.T) {
	inWorld(t, func(w *world) {
		w.lost("a", 3)
		w.clone("p/clone", "p/a", true)
		time.Sleep(time.Hour)
		w.broker("b", 2)
		all := w.list()
		a, b, clone := all["a"], all["b"], all["clone"]
		w.same("segments", []any{a.Segments, b.Segments, clone.Segments}, "[3 2 3]")
		w.same("states", []any{a.State, b.State, a.Clone, clone.Clone}, "[may be in use in use false true]")
		if a.Bytes == 0 || clone.Bytes != a.Bytes || a.Pinned != a.Bytes-b.Bytes || clone.Pinned != a.Pinned {
			t.Errorf("%+v", all)
		}
	})
}

func TestStates(t *testing.T) {
	const day = 24 * time.Hour
	for name, tc := range map[string]struct {
		then func(w *world, unmount, mount func())
		want gc.State
	}{
		"mounted":           {func(*world, func(), func()) {}, gc.InUse},
		"unmounted":         {func(_ *world, unmount, _ func()) { unmount() }, gc.Unmounted},
		"mounted again":     {func(_ *world, unmount, mount func()) { unmount(); mount() }, gc.InUse},
		"silent":            {func(*world, func(), func()) { time.Sleep(day) }, gc.MayBeInUse},
		"silent for a week": {func(*world, func(), func()) { time.Sleep(8 * day) }, gc.Gone},
		"written to since the unmount": {func(w *world, unmount, _ func()) {
			unmount()
			time.Sleep(time.Hour)
			w.put("p/a/.tierfs/manifest", "")
		}, gc.InUse},
		"writes no heartbeats": {func(w *world, _, _ func()) {
			w.putJSON("p/a/owner", bucket.Owner{Volume: "id"})
			time.Sleep(300 * day)
		}, gc.MayBeInUse},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				b := w.broker("a", 1)
				time.Sleep(time.Second)
				tc.then(w, func() { w.do(b.Owner.FinalHeartbeat(w.t.Context())); b.Close() }, b.Open)
				p, before := w.plan("a"), w.Keys()
				w.same("states", []any{p.State, w.list()["a"].State}, []any{tc.want, tc.want})
				if err := w.run(p); tc.want != gc.InUse {
					w.do(err)
					before = nil
				} else if !errors.Is(err, gc.ErrInUse) {
					t.Errorf("got %v", err)
				}
				w.same("keys", w.Keys(), before)
			})
		})
	}
}

// The plan names the offsets that only the volume has. Segments of other replicas stay.
func TestRemoveReplica(t *testing.T) {
	for _, manifests := range []bool{true, false} {
		inWorld(t, func(w *world) {
			w.lost("a", 4)
			w.lost("a-2", 2)
			if !manifests {
				w.do(w.Delete(w.t.Context(), w.keys("manifest")...))
			}
			others := slices.Concat(w.keys("p/a-2/"), w.refs("p/a-2"))
			w.remove("a", "t-0: offsets 80 to 159")
			w.same("left", []any{w.keys("p/a/"), w.refs("p/a"), len(w.keys(".log"))}, "[[] [] 2]")
			w.same("the other volume", slices.Concat(w.keys("p/a-2/"), w.refs("p/a-2")), others)
			w.remove("a-2", "t-0: offsets 0 to 79")
			w.same("keys", w.Keys(), none)
		})
	}
}

// Records that another replica has in an upload of its own are not lost.
func TestRemoveSecondCopy(t *testing.T) {
	inWorld(t, func(w *world) {
		w.lost("a", 2)
		for _, key := range w.keys(".log") { // keeps the next volume from adopting the upload
			w.put(strings.TrimSuffix(key, "log")+marker.RefID(1).String()+".doomed", "x")
		}
		w.lost("b", 2)
		w.do(w.Delete(w.t.Context(), w.keys(".doomed")...))
		w.same("uploads", len(w.keys(".log")), 4)
		w.remove("a")
		w.same("uploads", len(w.keys(".log")), 2)
	})
}

// A run that is interrupted while it waits leaves uploads without references. The next deletes them.
func TestRemoveContinuesWithShared(t *testing.T) {
	inWorld(t, func(w *world) {
		w.lost("a", 2)
		w.lost("b", 1)
		w.do(w.Delete(w.t.Context(), w.keys("p/a/", "manifest")...))
		ctx, cancel := context.WithCancel(w.t.Context())
		w.opt.Waiting = func(int, time.Time) { cancel() }
		if _, err := w.plan("a").Run(ctx); !errors.Is(err, context.Canceled) {
			t.Fatalf("got %v", err)
		}
		w.do(w.run(w.plan("a")))
		w.same("left", []any{len(w.keys(".log")), w.keys(".doomed"), w.keys("p/a/")}, "[1 [] []]")
	})
}

// References outlive a volume whose own objects were deleted by hand.
func TestRemoveOnlyReferences(t *testing.T) {
	inWorld(t, func(w *world) {
		w.lost("a", 2)
		w.do(w.Delete(w.t.Context(), w.keys("p/a/")...))
		w.do(w.run(w.plan("a")))
		w.same("keys", w.Keys(), none)
		if _, err := gc.Prepare(w.t.Context(), w.opt, gc.Target{Volume: "a"}); !errors.Is(err, gc.ErrNothingToRemove) {
			t.Errorf("got %v", err)
		}
	})
}

// A volume that is mounted again keeps its segments, and gets its references back with their ids.
func TestVolumeReturns(t *testing.T) {
	for _, when := range []string{"before the run", "while the run waits", "after the references"} {
		t.Run(when, func(t *testing.T) {
			inWorld(t, func(w *world) {
				b := w.lost("a", 1)
				mount := sync.OnceFunc(b.Open)
				w.opt.Waiting = func(int, time.Time) { mount() }
				w.opt.Progress = func(step string, _, _ int64) {
					if step == "deleting" {
						mount()
					}
				}
				if when == "after the references" {
					w.broker("b", 1)
				}
				segments := func() []string {
					return slices.DeleteFunc(w.Keys(), func(key string) bool {
						return !slices.Contains([]string{".log", ".side", ".ref", ".doomed"}, path.Ext(key))
					})
				}
				before, p := segments(), w.plan("a")
				if when == "before the run" {
					mount()
				}
				if err := w.run(p); !errors.Is(err, gc.ErrInUse) {
					t.Errorf("got %v", err)
				}
				w.same("segments", segments(), before)
				ref, _ := w.Bytes(w.refs("p/a")[0])
				w.same("id", share.ReferrerOf(ref).ID, w.owner("p/a").Volume)
			})
		})
	}
}
