//go:build system

package deleted

import (
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/upload/housekeep/redundancy"
)

// divergedReplicas mounts three replicas with different segment boundaries.
func (w *world) divergedReplicas() (kept *broker, diverged []*broker) {
	for i, first := range []uint64{3, 6} {
		b := w.broker([]string{"b", "c"}[i], i+2)
		b.fill(oldID, 0, 0, "0 0")
		bounds := []uint64{0, first, first + 10, first + 20, first + 30}
		for j, start := range bounds[:4] {
			log, _, _ := segmenttest.Kafka(start, int(bounds[j+1]-start), 1, 100)
			b.write(partition+"/"+backing.SegmentName(start), string(log))
		}
		b.write(partition+"/"+backing.SegmentName(bounds[4]), "")
		b.commit(bounds[4])
		diverged = append(diverged, b)
	}
	kept = w.replica("a", 1, nil)
	for _, b := range diverged {
		b.mount()
		w.after(settle)
	}
	kept.remount() // it reads the members of its group
	w.after(settle)
	return kept, diverged
}

// A replica stops counting as diverged once Kafka has removed it, although its volume keeps the objects.
func TestDivergedReplicaIsRemoved(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		kept, diverged := w.divergedReplicas()
		objects := w.keys(".ref")
		for i, b := range slices.Backward(diverged) {
			var m redundancy.Monitor
			w.must(m.Pass(t.Context(), bucket.Plain(w.store), kept.volume))
			if len(m.Report().Diverged) != 1 {
				t.Fatalf("with %d diverged replicas, the report is %+v", i+1, m.Report())
			}
			b.remove()
			w.after(settle)
		}

		var m redundancy.Monitor
		w.must(m.Pass(t.Context(), bucket.Plain(w.store), kept.volume))
		if r := m.Report(); len(r.Diverged) > 0 || r.Ratio < 2 || !slices.Equal(objects, w.keys(".ref")) {
			t.Errorf("the report is %+v, with %d of %d references", r, len(w.keys(".ref")), len(objects))
		}
	})
}

// The manifests of a lost disk still list its replica.
func TestDivergedReplicaIsLost(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		kept, diverged := w.divergedReplicas()
		diverged[0].kill()
		diverged[1].remove()
		w.after(3 * time.Hour)
		kept.remount()
		w.after(settle)

		var m redundancy.Monitor
		w.must(m.Pass(t.Context(), bucket.Plain(w.store), kept.volume))
		if r := m.Report(); len(r.Diverged) > 0 || r.Ratio <= 1 {
			t.Errorf("the report is %+v", r)
		}
	})
}
