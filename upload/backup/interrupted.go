package backup

import (
	"time"

	"github.com/tierfs/tierfs/internal/bucket/tail"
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
	if l := r.log; l == nil || !l.Compacted || !l.KeepsHistory || !now.Before(s.withholdUntil) {
		return p
	}
	if _, hasPeer := s.peers.lastListed(r); hasPeer {
		p.Uploaded = min(p.Uploaded, max(p.Start, s.storedEnd(r)))
	}
	return p
}

// storedEnd returns the offset up to which the stored index has uploads and pieces of a replica
// without a gap.
func (s *state) storedEnd(r *replica) uint64 {
	p := s.storedEntry(r)
	return spansOf(p.Pieces).firstMissing(p.Uploaded)
}
