package backup

import (
	"time"

	"github.com/tierfs/tierfs/internal/format/tail"
)

// While a backup is interrupted, by a restart or an outage, the log cleaner can replace segments whose
// records are in no store. The uploads of its output lack those records, so they must not keep the
// other replicas from storing their own for the history. After an interruption, the index therefore
// omits the new uploads of a compacted log until those replicas have had the time to step in.

// noteInterruption precedes each write of the index.
func (r *round) noteInterruption() {
	if r.state.indexed.Before(r.old) {
		r.state.withholdUntil = r.now.Add(handoverRounds * r.opt.Interval)
	}
}

// entry returns a replica's entry in the next index.
func (s *state) entry(r *replica, now time.Time) tail.Partition {
	p := r.Partition
	if l := r.log; now.Before(s.withholdUntil) && l != nil && l.Compacted && l.KeepsHistory && s.peers.hasSince(r, time.Time{}) {
		p.Uploaded = min(p.Uploaded, max(p.Start, r.storedEnd))
	}
	return p
}
