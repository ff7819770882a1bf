//go:build system

package upload

import (
	"context"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/upload/housekeep"
)

// The store has a removed segment in a history manifest before the partition's manifest loses it.
func TestHistoryManifestIsStoredFirst(t *testing.T) {
	bubble(t, func(w *world) {
		w.tier.History = func(string) time.Duration { return time.Hour }
		w.fill("a-0", 3)
		w.write("a-0/partition.metadata", []byte("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ"))
		w.open()
		w.after(manifestPace)
		m := w.b.Manifests(manifestPace)
		defer m.watch.Close()
		if !m.Sync(w.t.Context()) {
			w.t.Fatalf("no manifests:\n%s", w.logs.String())
		}
		var kinds []string
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if kind, _, ok := strings.Cut(path.Base(key), "-"); ok && op == "put" {
				kinds = append(kinds, kind)
			}
			return nil
		})
		const first = "00000000000000000000.log"
		w.do(w.v.Namespace.Rename(w.dir("a-0"), first, w.dir("a-0"), first+".deleted", 0))
		synctest.Wait()
		if !m.Sync(w.t.Context()) {
			w.t.Fatalf("no manifests after the removal:\n%s", w.logs.String())
		}
		w.after(2 * housekeep.RemovalDelay)
		if want := []string{"alive", "history", "manifest"}; !slices.Equal(kinds, want) {
			w.t.Errorf("the PUTs are %v, want %v", kinds, want)
		}
	})
}
