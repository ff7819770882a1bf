//go:build system

package deleted

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/recovery/gc"
	"github.com/tierfs/tierfs/internal/volume/history"
)

func TestDecommissioningWaits(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		a := w.replicas("a")[0]
		a.remove()
		w.after(settle)
		a.write(backing.StateDir+"/"+backing.TieringOffFile, "")
		a.stop()
		if done, err := a.volume.Decommission(t.Context()); done || !errors.Is(err, history.ErrKept) {
			t.Fatalf("decommissioned is %v, with the error %v", done, err)
		}
		w.want("old deleted 0-30")
		a.keep = -1
		a.remount()
		a.stop()
		if done, err := a.volume.Decommission(t.Context()); !done || err != nil || len(w.store.Keys()) > 0 {
			t.Fatalf("decommissioned is %v, with the error %v and the keys %q", done, err, w.store.Keys())
		}
	})
}

// gc of one volume leaves the topic to the other, and names its offsets before it deletes the last.
func TestGC(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		all := w.replicas("a", "b")
		for _, b := range all {
			b.remove()
		}
		w.after(settle)
		for i, b := range all {
			w.want("old deleted 0-30")
			b.unmount()
			plan, err := gc.Prepare(t.Context(), gc.Options{Store: bucket.Plain(w.store), Prefix: prefix, SharePrefix: prefix, Wait: time.Second}, gc.Target{Volume: b.name})
			w.must(err)
			w.must(plan.Refusal)
			if last := i == len(all)-1; last != slices.ContainsFunc(plan.Lost, func(r catalog.Range) bool { return r.From == 0 && r.To >= 29 }) {
				t.Errorf("gc reports the loss of %v", plan.Lost)
			}
			_, err = plan.Run(t.Context())
			w.must(err)
		}
		if left := w.store.Keys(); len(left) > 0 {
			t.Errorf("the store still has %q", left)
		}
	})
}

// The uploads and the tail of a replica that has moved away are no copies that would survive.
func TestGCIgnoresLeftovers(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		a, b := w.keeping("a", 1, withTails), w.keeping("b", 2, withTails)
		b.produce(45)
		w.after(settle)
		a.produce(45)
		b.remove()
		b.unmount()
		w.after(settle)
		a.unmount()
		plan, err := gc.Prepare(t.Context(), gc.Options{Store: bucket.Plain(w.store), Prefix: prefix, SharePrefix: prefix}, gc.Target{Volume: "a"})
		w.must(err)
		if got := fmt.Sprint(plan.Lost); got != "[t-0: offsets 0 to 44]" {
			t.Errorf("gc reports the loss of %s, and the refusal %v", got, plan.Refusal)
		}
	})
}
