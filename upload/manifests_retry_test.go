package upload

import (
	"context"
	"path"
	"testing"

	"github.com/tierfs/tierfs/objstore"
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
