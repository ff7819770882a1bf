//go:build system

package upload

import (
	"context"
	"path"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

// The volume manifest is retried after a failure, even if no partition changes again.
func TestVolumeManifestFails(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 1)
		w.fill("b-0", 0)
		w.open()
		defer w.manifests()()
		w.after(2 * manifestPace)
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "put" && path.Base(key) == "manifest" {
				return objstore.ErrTransient
			}
			return nil
		})
		w.seal("b-0", 0)
		w.after(5 * manifestPace)
		w.store.SetHook(nil)
		w.after(2 * manifestPace)
		if _, root := w.stored(); len(root.Partitions) != 2 {
			t.Errorf("the volume's manifest has %v", root.Partitions)
		}
	})
}

// A PUT takes effect although it fails, and the log then returns to its earlier state. The manifest
// in the store names uploads that are about to be deleted, so it must be replaced.
func TestManifestAfterALostResponse(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("t-0", 1)
		w.open()
		w.after(manifestPace)
		m, p := w.b.Manifests(manifestPace), w.partition("t-0")
		defer m.watch.Close()
		write := func(next uint64) error {
			_, err := m.partition(t.Context(), p, &bucket.Manifest{Next: next}, func() error { return nil })
			return err
		}
		w.do(write(10))
		w.store.SetAfter(func(context.Context, string, string) error { return objstore.ErrTransient })
		if err := write(20); err == nil {
			t.Fatal("the PUT has not failed")
		}
		w.store.SetAfter(nil)
		if next, _ := m.Listed(p); next != 10 {
			t.Errorf("the store is known to list the segments up to %d", next)
		}
		w.do(write(10))
		key, _ := p.ManifestKey()
		b, _ := w.store.Bytes(key)
		if stored, err := bucket.DecodeManifest[bucket.Manifest](b); err != nil || stored.Next != 10 {
			t.Errorf("the store has %+v: %v", stored, err)
		}
	})
}
