//go:build system

package upload

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// evictedAndLocal returns two replicas with two uploaded segments. Only the first has evicted them.
func evictedAndLocal(w *world) (evicted, local *world) {
	w.enableHousekeeping()
	all := peers(w, 2, func(w *world) {
		w.fill("a-0", 2)
		w.checkpoint(map[string]uint64{"a-0": 1000})
	})
	for _, p := range all {
		p.open()
	}
	w.after(time.Hour)
	for _, s := range w.partition("a-0").Segments()[:2] {
		w.do(w.v.Transfers.Evict(w.t.Context(), w.partition("a-0"), s))
	}
	return all[0], all[1]
}

func (w *world) markBad(log string) {
	w.t.Helper()
	w.do(storetest.ErrOf(w.store.Put(w.t.Context(), strings.TrimSuffix(log, ".log")+".bad", objstore.BytesBody([]byte("{}")), objstore.PutOptions{})))
}

// An evicted segment whose only copy is marked as damaged counts as missing, and keeps that copy.
func TestHousekeepingCountsDamagedSegments(t *testing.T) {
	bubble(t, func(w *world) {
		evicted, local := evictedAndLocal(w)
		local.close()
		old := w.shared(".log")[0]
		w.markBad(old)
		w.after(2 * day)
		if h := evicted.b.Housekeeper.Result(); h.Missing != 1 || h.First != logName("a-0", 0) || !slices.Contains(w.shared(".log"), old) {
			t.Errorf("%+v; the store has %v", h, w.shared(""))
		}
		if scans := evicted.passes(); scans < 5 || scans > 20 {
			t.Errorf("%d scans in two days; they are to be repeated at growing intervals", scans)
		}
	})
}

// A directory that the broker is deleting takes no new reference. A restore would conclude from it
// that the volume has the partition again.
func TestRemovedPartitionSwitchesNoCopy(t *testing.T) {
	bubble(t, func(w *world) {
		evicted, local := evictedAndLocal(w)
		defer local.close()
		const removed = "a-0.0123456789abcdef0123456789abcdef-delete"
		w.do(evicted.v.Namespace.Rename(evicted.dir("."), "a-0", evicted.dir("."), removed, 0))
		before := evicted.partition(removed).Segments()[0].Record
		w.markBad(w.shared(".log")[0])
		w.after(2*day + 3*time.Hour)
		if local.partition("a-0").Segments()[0].Record.UploadID == before.UploadID {
			t.Fatal("the other replica has not uploaded another copy")
		}
		if now := evicted.partition(removed).Segments()[0].Record; now != before {
			t.Errorf("the marker has changed from %+v to %+v", before, now)
		}
	})
}
