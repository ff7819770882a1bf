package accident

import (
	"slices"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/broker/layout"
)

// belowMinISR lets the leader seal segments above the high watermark, as a producer with acks=1 does
// below min.insync.replicas. The store must get every committed record, also from such a segment, and
// no other. A clean election then discards the rest.
func belowMinISR(w *world, _ *stored) obsolete {
	p, leader := w.logs[victim], w.nodes[0]
	p.produce(1)
	p.appendUncommitted(leader, 2*batchesPerSegment)
	w.await("each sealed segment is uploaded or waits for the high watermark", func() bool {
		list := leader.segments(victim)
		return !slices.ContainsFunc(list[:len(list)-1], func(s admin.Segment) bool {
			return s.Object == "" && s.Why != string(layout.HighWatermark)
		})
	})

	var owed []record
	if w.plan.backup != noBackup {
		w.awaitBackup(&stored{})
		owed = p.records(p.start)
	}
	w.checkOutput(w.cat(), victim, owed, p.wasCommitted)

	p.lead(w.nodes[1])
	return obsolete{}
}
