//go:build system

package upload

import (
	"context"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
)

// The grace period ends while the volume cannot write manifests. The object must outlive the stored
// manifest that names it.
func TestManifestPrecedesDeletion(t *testing.T) {
	for name, interrupt := range map[string]func(*world) (resume func()){
		"pause": func(w *world) func() {
			w.b.Gate.Pause()
			return w.b.Gate.Resume
		},
		"outage": func(w *world) func() {
			w.store.SetHook(func(context.Context, string, string) error { return objstore.ErrTransient })
			return func() { w.store.SetHook(nil) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				w.fill("a-0", 3)
				w.open()
				defer w.manifests()()
				w.after(2 * manifestPace)
				resume := interrupt(w)
				w.deleteSegment("a-0", 0)
				w.after(2*time.Hour + manifestPace/4)
				resume()
				w.after(manifestPace / 4)
				if n := len(w.v.Deletions.Pending()); n != 0 {
					t.Fatalf("%d tombstones are left", n)
				}
				if parts, _ := w.stored(); len(parts["a-0"].Records) != 2 {
					t.Errorf("the manifest names the deleted object: %+v", parts["a-0"].Records)
				}
			})
		})
	}
}

// A full bucket refuses the manifests after long retries, and only deletions can free its space.
func TestDeletionWithoutManifests(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 3)
		w.open()
		defer w.manifests()()
		w.after(2 * manifestPace)
		w.store.SetHook(func(ctx context.Context, op, key string) error {
			if op == "put" && strings.HasPrefix(path.Base(key), "manifest") {
				clock.Sleep(ctx, 10*overdueTimeout)
				return objstore.ErrTransient
			}
			return nil
		})
		w.deleteSegment("a-0", 0)
		w.after(time.Hour + overdueTimeout + time.Second)
		if n := len(w.v.Deletions.Pending()); n != 0 {
			t.Errorf("%d tombstones are left", n)
		}
	})
}
