//go:build system

package upload

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/marker"
)

// Each replica does housekeeping for the shared objects. An unreferenced upload is deleted when it
// is old enough, a removed reference is recreated, and a lost object is uploaded again.
func TestHousekeepingShared(t *testing.T) {
	bubble(t, func(w *world) {
		w.enableHousekeeping()
		all := peers(w, 2, func(w *world) {
			w.fill("a-0", 3)
			w.checkpoint(map[string]uint64{"a-0": 1000})
		})
		for _, p := range all {
			p.open()
			defer p.close()
		}
		w.after(time.Minute)
		logs, refs := w.shared(".log"), w.shared(".ref")
		if len(logs) != 3 || len(refs) != 6 {
			t.Fatalf("%v, %v", logs, refs)
		}
		orphan := logs[0][:strings.LastIndexByte(logs[0], '/')+1] + marker.NewUploadID().String() + ".log"
		w.do(storetest.ErrOf(w.store.Put(t.Context(), orphan, objstore.BytesBody([]byte("late")), objstore.PutOptions{})))
		w.do(w.store.Delete(t.Context(), refs[0], logs[2]))
		w.after(day + 3*time.Hour)
		now := w.shared(".log")
		if slices.Contains(now, orphan) || len(now) != 3 || slices.Contains(now, logs[2]) {
			t.Errorf("%v; the orphan was %s, the lost one %s", now, orphan, logs[2])
		}
		if !slices.Contains(w.shared(".ref"), refs[0]) {
			t.Errorf("the volume has not taken its ref again: %v", w.shared(".ref"))
		}
		if left := w.shared(".doomed"); len(left) > 0 {
			t.Errorf("left: %v", left)
		}
		for _, p := range all {
			p.want("a-0", "uuul")
			if h := p.b.Housekeeper.Result(); h.Missing != 0 || h.Swept.IsZero() || h.SharedBytes != 3*segmentSize || h.SharedPart < h.SharedBytes/2 || h.SharedPart == h.SharedBytes {
				t.Errorf("%+v", h)
			}
		}
	})
}
