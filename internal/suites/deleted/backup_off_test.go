//go:build system

package deleted

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
)

// A restore leaves the final manifests in the store, and the next mount's settings may lack the backup.
func TestRestoredVolumeWithoutTheBackup(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		a := w.replicas("a")[0]
		a.remove()
		a.kill()
		a.fill(newID, 0, 20, "0 0")
		a.mount()
		w.after(settle)
		a.kill()

		a = w.disk("a")
		if restored, err := a.restore(); !restored || err != nil {
			t.Fatalf("restored is %v, with the error %v", restored, err)
		}
		objects := len(w.keys(bucket.LogSuffix))
		a.keep = 0
		a.mount()
		w.after(period - 2*settle)
		if left := len(w.keys(bucket.LogSuffix)); left != objects {
			t.Errorf("%d of %d segments are left", left, objects)
		}

		w.after(3 * settle)
		w.want("new exists 0-20")
		if left := len(w.keys(bucket.LogSuffix)); left != 2 || len(w.keys("/deleted-")) > 0 {
			t.Errorf("after the period, the store has %q", w.store.Keys())
		}
	})
}

func TestHistoryAfterARestoreWithoutTheBackup(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		a := w.keeping("a", 1)
		removed := time.Now()
		a.retention(0)
		w.after(settle)

		a = a.replacement()
		a.keep, a.history = 0, nil
		a.mount()
		w.after(time.Until(removed.Add(period - time.Second)))
		w.wantLogs("10-40", "0-40")

		w.after(30*time.Minute + settle)
		w.wantNoHistory("10-40", a)
	})
}

// The new replica has never uploaded the first segment, so the old one's upload is its history.
func TestMovedReplicaWithoutTheBackup(t *testing.T) {
	bubble(t, false, func(t *testing.T, w *world) {
		a, b := w.replicas("a")[0], w.broker("b", 2)
		b.fill(oldID, 10, 30, "0 10", "1 30")
		b.mount()
		w.after(settle)
		a.remove()

		a.keep = 0
		a.remount()
		w.after(bucket.HeartbeatTimeout + settle)
		if len(w.keys("/a/"+partition)) == 0 {
			t.Error("the uploads of the moved replica are gone")
		}

		w.after(period)
		if left := w.keys("/a/" + partition); len(left) > 0 {
			t.Errorf("the moved replica still keeps %q", left)
		}
	})
}
