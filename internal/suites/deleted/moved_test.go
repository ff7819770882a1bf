//go:build system

package deleted

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
)

func TestMovedReplica(t *testing.T) {
	for name, target := range map[string]struct {
		node   int
		epochs []string
	}{"broker": {2, []string{"0 0", "1 30"}}, "log directory": {1, []string{"0 0"}}} {
		t.Run(name, func(t *testing.T) {
			eachMode(t, func(t *testing.T, w *world) {
				a, b := w.replicas("a")[0], w.broker("b", target.node)
				b.keep = 0
				b.fill(oldID, 0, 30, target.epochs...)
				b.mount()
				w.after(settle)
				a.remove()
				b.deleteSegment(0)
				w.after(settle)
				w.want("old exists 10-30")

				w.after(bucket.HeartbeatTimeout)
				if left := slices.Concat(w.keys("/"+segment.FormatBaseOffset(0)), w.keys("/a/"+partition)); len(left) > 0 {
					t.Errorf("the moved replica still keeps %q", left)
				}
				w.want("old exists 10-30")
				b.remove() // b keeps nothing, and what a once had must not pass for the deleted topic
				w.after(settle)
				w.want()
				w.after(period)
				w.wantNothing()
			})
		})
	}
}

// Until the new replica has uploaded the log, the old replica's objects are its only backup.
func TestMovedReplicaStaysUntilItIsCovered(t *testing.T) {
	bubble(t, false, func(t *testing.T, w *world) {
		a, b := w.replicas("a")[0], w.broker("b", 2)
		b.fill(oldID, 0, 10, "0 0", "1 30")
		b.mount()
		w.after(settle)
		a.remove()
		w.after(bucket.HeartbeatTimeout + settle)
		w.want("old exists 0-30")
		b.kill()
		b.fill(oldID, 10, 30, "0 0", "1 30")
		b.mount()
		w.after(bucket.HeartbeatTimeout + settle)
		if left := w.keys("/a/" + partition); len(left) > 0 {
			t.Errorf("the moved replica still keeps %q", left)
		}
		w.want("old exists 0-30")
	})
}

// The new replica begins its segments at other offsets, so its active segment has the old one's last
// records. Their tail is backup enough, however late it is complete.
func TestMovedReplicaMeetsTheErasureDeadline(t *testing.T) {
	bubble(t, false, func(t *testing.T, w *world) {
		a := w.broker("a", 1)
		a.keep = 7 * 24 * time.Hour
		a.fill(oldID, 0, 30, "0 0")
		a.mount()
		b := w.broker("b", 2)
		b.history = new(atomic.Int64)
		b.tails = true
		b.fill(oldID, 0, 20, "0 0", "1 30")
		b.mount()
		w.after(settle)
		a.remove()
		w.after(5 * time.Hour)
		if len(w.keys("/a/"+partition)) == 0 {
			t.Fatal("the only backup of the offsets 20 to 29 is deleted")
		}

		b.produce(30)
		b.deleteSegment(0)
		w.after(2 * time.Hour)
		if left := w.keys("/a/" + partition); len(left) > 0 {
			t.Errorf("the moved replica still keeps %q", left)
		}
		w.wantRepaired(catalog.ReadQuery{Partition: catalog.Partition{Name: partition, TopicID: oldID, Cluster: cluster}}, "10-30")
	})
}
