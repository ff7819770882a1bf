//go:build system

package upload

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

// fillStore makes the store refuse every PUT, as a bucket above its quota does.
func (w *world) fillStore() {
	w.store.SetHook(func(_ context.Context, op, _ string) error {
		if op == "put" {
			return objstore.ErrFull
		}
		return nil
	})
}

// A full store loses the objects that no replica needs once their history has ended, and no others.
func TestFullStoreIsFreed(t *testing.T) {
	for name, restart := range map[string]bool{"running": false, "restarted": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				t := w.t
				var history atomic.Int64
				history.Store(int64(day))
				w.tier.History = func(string) time.Duration { return time.Duration(history.Load()) }
				w.tier.KeepDeleted = 7 * day
				w.tier.DeleteGrace = time.Minute
				all := peers(w, 2, func(w *world) {
					w.fill("a-0", 8)
					w.write("a-0/partition.metadata", []byte("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ"))
				})
				for _, p := range all {
					p.open()
					defer p.close()
				}
				w.after(20 * time.Minute)
				for _, p := range all {
					m := p.b.Manifests(manifestPace)
					m.Sync(t.Context())
					m.watch.Close()
					p.deleteFirst("a-0", 2)
				}
				w.after(time.Minute)

				w.fillStore()
				all[0].deleteFirst("a-0", 6)
				all[1].deleteFirst("a-0", 4)
				if restart {
					for _, p := range all {
						p.close()
						p.open()
					}
				}
				w.after(30 * time.Minute)
				w.wantShared("with the history", "a-0", 8, 16)

				history.Store(0)
				w.after(40 * time.Minute)
				w.wantShared("without the history", "a-0", 2, 2)
				if n := len(w.shared(".side")); n != 2 {
					t.Errorf("%d sidecar objects", n)
				}
				for _, p := range all {
					if logs := p.logs.String(); len(p.v.Deletions.Pending()) > 0 || strings.Contains(logs, "refuses to delete") {
						t.Errorf("%d tombstones; the log:\n%s", len(p.v.Deletions.Pending()), logs)
					}
				}

				w.store.SetHook(nil)
				w.after(2 * time.Minute)
				w.do(w.v.Owner.Err())
			})
		})
	}
}
