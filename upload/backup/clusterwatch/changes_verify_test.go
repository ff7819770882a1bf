package clusterwatch

import (
	"context"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
)

// No volume has backed up the topic, although the settings promise a history.
func TestLossIsSearchedInTheStore(t *testing.T) {
	inWorld(t, func(w *world) {
		searches := 0
		w.opt.Backup.OpenCatalog = func(ctx context.Context, scope catalog.Scope) (*catalog.Catalog, error) {
			searches++
			if !scope.Selects("t-0") {
				w.t.Error("the search leaves out the partition")
			}
			return catalog.Open(ctx, catalog.Options{Store: bucket.Plain(w.store), Scope: scope})
		}
		time.Sleep(time.Millisecond / 2) // a point's key has only whole milliseconds
		w.history = 24 * time.Hour
		w.create("t", week)
		w.rounds(w.Watcher)
		w.fill("t", 0)
		w.rounds(w.Watcher)
		if searches != 0 {
			w.t.Fatalf("%d searches without a loss", searches)
		}

		w.purge("t", 0, 10)
		for range 20 {
			w.rounds(w.Watcher)
		}
		if all := w.Status().Accidents; len(all) != 1 || !all[0].Missing {
			w.t.Errorf("the accidents are %#v; want one whose records are missing", all)
		}
		if searches < 3 || searches > 8 {
			w.t.Errorf("%d searches in 20 intervals", searches)
		}
	})
}
