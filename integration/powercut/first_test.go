//go:build nightly

package powercut

import (
	"context"
	"errors"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestFirstMount cuts the power before the flushes of a volume's first mount, until the mount owns
// the volume. Whatever survives, the next mount must succeed and become the owner.
func TestFirstMount(t *testing.T) {
	w := newWorld(t, "through")
	err := w.onDisk(t.Context(), func(disk *disk, store string) error { return w.first(t.Context(), disk, store) })
	if err != nil {
		t.Fatal(err)
	}
	if n := len(w.cuts); !soak() { // the owner is claimed at the end
		w.cuts = []cut{w.cuts[0], w.cuts[n/2], w.cuts[n-2], w.cuts[n-1]}
	}
	w.checkImages(t, 1)
}

func (w *world) first(ctx context.Context, disk *disk, store string) (err error) {
	d, err := w.onEmptyBackingDir(disk, store)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	ctx, cancel := context.WithTimeout(ctx, wait.Timeout())
	defer cancel()
	return w.cutAtFlushes(ctx, disk, newLedger(), store, func() error {
		if err := d.Start(ctx); err != nil {
			return err
		}
		return awaitOwnership(ctx, d)
	})
}
