//go:build system

package reserve

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

const initial = 1 << 20

// grownFixture returns a reserve on a disk that can spare it, and the size of its part for startups.
func grownFixture(t *testing.T, path string) (w *fixture, starts int64) {
	w = newFixture(t, path)
	w.Begin(initial)
	w.Resize()
	starts = w.largeSize() - partFor(initial)
	w.wantCovered(w.Cover(8*initial), 8, starts)
	return w, starts
}

func (w *fixture) wantCovered(covered, multiple, starts int64) {
	w.t.Helper()
	want := partFor(multiple*initial) + starts
	if covered != multiple*initial || w.largeSize() != want {
		w.t.Errorf("%d bytes are covered by %d, want %d by %d", covered, w.largeSize(), multiple*initial, want)
	}
}

// TestCover checks that the reserve grows at once, shrinks only by half or to its initial size, and
// promises nothing that it could not allocate.
func TestCover(t *testing.T) {
	w, starts := grownFixture(t, disktest.Mount(t, disktest.Ext4, disktest.Smallest, ""))
	for _, c := range []struct{ dirty, multiple int64 }{
		{4*initial + 1, 8}, {4 * initial, 4}, {4*initial + 1, 5}, {3 * initial, 5}, {0, 1}, {initial, 1}, {initial + 1, 2},
	} {
		covered := w.Cover(c.dirty)
		w.Resize()
		w.wantCovered(covered, c.multiple, starts)
	}

	w.fillDisk()
	w.wantCovered(w.Cover(8*initial), 2, starts)
}

// TestInherit checks that a takeover keeps a grown reserve, and that a new mount releases it.
func TestInherit(t *testing.T) {
	w, starts := grownFixture(t, disktest.Mount(t, disktest.Ext4, disktest.Smallest, ""))
	w.reopen()
	w.Begin(initial)
	covered := w.Inherit()
	w.Resize()
	w.wantCovered(covered, 8, starts)

	w.reopen()
	w.Begin(initial)
	w.Resize()
	w.wantCovered(w.Inherit(), 1, starts)
}

// TestFullVolumeReleasesGrowth checks that a volume needs no space for a grown reserve to recover.
func TestFullVolumeReleasesGrowth(t *testing.T) {
	w, starts := grownFixture(t, disktest.Mount(t, disktest.Ext4, disktest.Smallest, ""))
	w.fillDisk()
	w.Wrote()
	if !w.Full() || w.Affordable() != 0 {
		t.Fatalf("full: %v, and %d bytes are affordable", w.Full(), w.Affordable())
	}

	w.wantCovered(w.Cover(initial), 1, starts)
	fill, err := os.Stat(filepath.Join(w.path, "fill"))
	w.do(err)
	w.do(os.Truncate(filepath.Join(w.path, "fill"), fill.Size()-3*initial))
	w.sync()
	w.Refill()
	if w.Full() {
		t.Error("the volume is still full")
	}
}

// TestAffordable checks the whole range of free space. A reserve of the affordable size is within
// its share of the disk, and leaves four times its size free.
func TestAffordable(t *testing.T) {
	disktest.Each(t, disktest.Smallest, func(t *testing.T, kind disktest.Kind, path string) {
		w := newFixture(t, path)
		w.Begin(initial)
		if got := w.Affordable(); (got > 4*initial) == (kind == disktest.Btrfs) {
			t.Fatalf("%d bytes are affordable on an empty disk", got)
		}

		fill, err := os.Create(filepath.Join(path, "fill"))
		w.do(err)
		defer fill.Close()
		for size := int64(0); w.Affordable() > initial; size += initial {
			disk, part := w.space(), partFor(w.Affordable())
			if left := disk.Available + w.ForWriteback() - part; part > disk.Size/growthShare || left < largeFactor*part {
				t.Fatalf("a reserve of %d bytes on a disk with %+v", part, disk)
			}
			w.do(unix.Fallocate(int(fill.Fd()), 0, size, initial))
		}
	})
}
