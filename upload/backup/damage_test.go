package backup_test

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/upload/backup"
)

// watchAlerts restarts a node's backup, and returns a function that describes its current alerts.
func (w *world) watchAlerts(n *node) func() string {
	log := alert.Watch(slog.New(slog.DiscardHandler))
	w.restart(n, func(o *backup.Options) { o.Log = log })
	return func() (text string) {
		for _, a := range alert.Active(log) {
			text += a.Message + ": " + a.Detail
		}
		return text
	}
}

// Another partition's segment is copied over the active one. Its batches are valid.
func TestForeignBatchesReplaceNoPieces(t *testing.T) {
	for name, unmounted := range map[string]bool{"mounted": false, "unmounted": true} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1)
			n := w.nodes[0]
			alerts := w.watchAlerts(n)
			w.run(3)
			if unmounted {
				w.must(n.Finish(t.Context()))
				alerts = w.watchAlerts(n)
			}

			var foreign []byte
			for i, b := range w.log {
				size := len(b) - len(newBatch(0, 0, []byte{0})) + 1
				foreign = append(foreign, newBatch(uint64(2*i), 0, make([]byte, size))...)
			}
			n.part().Active().Data = foreign
			w.run(100) // with merges
			w.wantStored(0, 103)
			if !strings.Contains(alerts(), "orders-0") {
				t.Errorf("the alerts are %q", alerts())
			}
		})
	}
}

// A sparse pack is written again from the local segment, which has lost its last batch.
func TestMergeOfATruncatedSegment(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	n.part().Compacted = true // so that a segment may end early
	busy := n.Create("busy-0", "t2", 0)
	busy.Append(newBatch(0, 0, make([]byte, 1<<20)))
	busy.Watermark = 2
	w.commit(10)
	w.run(1)

	first := n.part().Active()
	n.part().Roll()
	first.Data = first.Data[:len(w.log[0])]
	busy.Roll()
	busy.Uploaded = 2
	w.rounds(2 + lagRounds)
	w.wantStored(0, 2)
}

// No piece claims the offsets that a sealed segment has lost, so another replica uploads them.
func TestTruncatedSegmentIsNotStored(t *testing.T) {
	for name, left := range map[string]int{"emptied": 0, "cut between batches": 1} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 2)
			w.rounds(2)
			damaged, healthy := w.nodes[0], w.nodes[1]
			for range 4 {
				w.commit(10)
			}
			first := damaged.part().Active()
			damaged.part().Roll()
			first.Data = first.Data[:left*len(w.log[0])]
			w.commit(10)
			if err := damaged.Finish(t.Context()); err == nil {
				t.Error("the damaged replica reports no error")
			}

			damaged.down = true
			w.rounds(4)
			if got := w.stored(healthy); !slices.Contains(got, 3) {
				t.Errorf("the healthy replica has stored the batches %v", got)
			}
		})
	}
}

// Pieces stay until a verified upload has their records, and the operator is told meanwhile.
func TestPiecesOfAnUnverifiedUpload(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	alerts := w.watchAlerts(n)
	w.run(2)
	p := n.part()
	p.Roll()
	p.Uploaded = p.End
	p.Unverified = []backup.Range{{From: 0, Next: p.End}}
	w.rounds(2)
	w.wantStored(0, 2)
	if !strings.Contains(alerts(), name) {
		t.Errorf("the alerts are %q", alerts())
	}

	p.Unverified = nil
	w.rounds(1)
	w.wantStored(0, 0)
	if alerts() != "" {
		t.Errorf("the alerts are %q", alerts())
	}
}

// An operator removes the active segment of a compacted log, so that no upload has its records. They
// stay in the tail until the log cleaner has passed them, and then in the history.
func TestPiecesThatACompactedLogSkips(t *testing.T) {
	for _, skips := range []bool{false, true} {
		w := newWorld(t, 1)
		k := w.keeper(w.nodes[0])
		n := k.node
		p := n.part()
		p.Compacted = true
		w.run(2)
		p.Roll()
		p.Uploaded = p.End
		if skips {
			p.Skipped = []backup.Range{{From: 0, Next: p.End}}
		}
		w.rounds(2)
		if index := w.index(n); (len(index.Partitions[0].Pieces) > 0) != skips || len(index.History) > 0 {
			t.Errorf("with skipped offsets %t, the index is %+v", skips, index)
		}

		k.cleaned = p.End
		w.rounds(2)
		if index := w.index(n); len(index.Partitions[0].Pieces) > 0 || (len(index.History) > 0) != skips {
			t.Errorf("with skipped offsets %t, the index after a pass is %+v", skips, index)
		}
	}
}

// A copy of a log that was once compacted skips offsets, which keeps no piece and raises no alert.
func TestSkippedOffsetsKeepNoPiece(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	alerts := w.watchAlerts(n)
	p := n.part()
	for _, base := range []uint64{0, 10} {
		p.Append(newBatch(base, 0, nil))
		p.End = base + 10
		p.Roll()
	}
	p.Append(newBatch(20, 0, nil))
	p.Watermark = p.End
	w.rounds(1)

	p.Uploaded = 20
	p.Unverified = []backup.Range{{From: 2, Next: 10}, {From: 12, Next: 20}}
	w.rounds(1)
	if got := w.index(n).Partitions[0].Pieces; len(got) != 1 || alerts() != "" || n.Status().Age != 0 {
		t.Errorf("got the pieces %+v, the alerts %q, and %+v", got, alerts(), n.Status())
	}
}
