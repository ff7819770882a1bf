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

// withhold lowers the end of the uploads in the entries of an index, if that is due.
func (s *state) withhold(entries []tail.Partition, now time.Time) {
	if !now.Before(s.withholdUntil) {
		return
	}
	stored := map[replicaKey]uint64{}
	if s.stored != nil {
		for _, p := range s.stored.Partitions {
			stored[replicaKey{p.Name, p.TopicID}] = storedEnd(p)
		}
	}
	for i, p := range entries {
		key := replicaKey{p.Name, p.TopicID}
		if l := s.replicas[key].log; l != nil && l.Compacted && l.KeepsHistory && s.peers.has(key) {
			entries[i].Uploaded = min(p.Uploaded, max(p.Start, stored[key]))
		}
	}
}

// storedEnd returns the offset up to which an entry has uploads and pieces without a gap.
func storedEnd(p tail.Partition) uint64 {
	end := p.Uploaded
	for _, piece := range p.Pieces {
		if piece.From <= end {
			end = max(end, piece.Next)
		}
	}
	return end
}
