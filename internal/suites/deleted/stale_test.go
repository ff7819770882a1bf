//go:build system

package deleted

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
)

// restoredWithoutTombstones returns the restored disk of a broker that had just recreated its topic. The
// tombstones of the old topic are lost with the disk. keep is that disk's backup.keep_deleted.
func (w *world) restoredWithoutTombstones(keep time.Duration) *broker {
	a := w.broker("a", 1)
	a.keep = keep
	a.fill(oldID, 0, 30, "0 0")
	a.mount()
	w.after(settle)
	a.remove()
	a.unmount()
	w.must(os.RemoveAll(filepath.Join(a.Dir, backing.StateDir, backing.TombstonesDir)))
	a.fill(newID, 0, 30, "0 0")
	a.mount()
	w.after(settle)
	return a.replacement()
}

// What the lost disk had yet to delete does not wait for the daily sweep, or for an idle broker. A
// restart during the deletion does not bring that wait back.
func TestRestoreMeetsTheErasureDeadline(t *testing.T) {
	for _, restartAfter := range []time.Duration{time.Minute, 37 * time.Minute, 41 * time.Minute} {
		bubble(t, true, func(t *testing.T, w *world) {
			a := w.restoredWithoutTombstones(0)
			a.busy = true
			a.mount()
			w.after(restartAfter)
			a.remount()
			w.after(2*time.Hour - restartAfter)
			if len(w.keys(".log")) != 3 {
				t.Errorf("after a restart at %v, the store has %q", restartAfter, w.keys(".log"))
			}
			w.want("new exists 0-30")

			w.after(4 * time.Hour)
			if h := a.volume.Disk.Housekeeping.Read(); !h.Restored.IsZero() {
				t.Errorf("the sweeps continue: %+v", h)
			}
		})
	}
}

// The restored volume deletes the topic's
// references, unless something in it may still need them.
func TestStaleReferencesAfterARestore(t *testing.T) {
	const marker = partition + "/00000000000000000010" + backing.RemoteSuffix
	for name, tc := range map[string]struct {
		keep   time.Duration // of the lost disk
		change func(restored *broker)
		want   int
	}{
		"stale":                       {0, func(*broker) {}, 3},
		"the topic is kept":           {24 * time.Hour, func(b *broker) { b.keep = 24 * time.Hour }, 6},
		"its manifest is not adopted": {24 * time.Hour, func(b *broker) { b.keep = 0 }, 6},
		// The restore's tombstone of the previous reference hides this loss from the scan.
		"a marker is lost":    {0, func(b *broker) { b.must(os.Remove(filepath.Join(b.Dir, marker))) }, 3},
		"a marker is damaged": {0, func(b *broker) { b.write(marker, "damaged") }, 6},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, true, func(t *testing.T, w *world) {
				a := w.restoredWithoutTombstones(tc.keep)
				tc.change(a)
				a.mount()
				w.after(time.Hour)
				if len(w.keys(".log")) != tc.want {
					t.Errorf("want %d uploads, got %q", tc.want, w.keys("_shared"))
				}
				if name == "stale" {
					w.want("new exists 0-30")
					if h := a.volume.Disk.Housekeeping.Read(); !h.Restored.IsZero() {
						t.Errorf("the search is repeated: %+v", h)
					}
				}
			})
		})
	}
}
