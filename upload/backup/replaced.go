package backup

import (
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/tail"
)

// A copy of the bucket can get an index before the merged pack or the segment that has replaced some
// pieces. The index therefore keeps naming those for [tail.ReplicationLag], in
// [tail.Partition.Replaced]. They count for nothing else. After a restart, that time begins again,
// but it ends with the grace period of their pack.

// replace moves the pieces for which obsolete is true to the replaced ones, and returns them.
func (r *replica) replace(obsolete func(tail.Piece) bool) (moved []tail.Piece) {
	var newest int64
	for _, p := range r.Pieces {
		if obsolete(p) {
			moved = append(moved, p)
			newest = max(newest, p.MaxTimestamp)
		}
	}
	r.Replaced = slices.Clip(r.Replaced)
	for _, p := range moved {
		p.MaxTimestamp = newest // its own would be half of its size in the index
		r.Replaced = append(r.Replaced, p)
	}
	r.dropCurrent(obsolete)
	return moved
}

// dropReplaced removes the replaced pieces for which invalid is true.
func (r *replica) dropReplaced(invalid func(tail.Piece) bool) {
	if !slices.ContainsFunc(r.Replaced, invalid) {
		return
	}
	var kept []tail.Piece
	var times []time.Time
	for i, p := range r.Replaced {
		if invalid(p) {
			continue
		}
		kept = append(kept, p)
		if i < len(r.replacedAt) {
			times = append(times, r.replacedAt[i])
		}
	}
	r.Replaced, r.replacedAt = kept, times
}

// dropTruncated removes the replaced pieces that a new snapshot of the log may no longer have. The
// logs differ from an offset on.
func (r *replica) dropTruncated(l *Log, from uint64) {
	if l.Watermark > 0 {
		from = min(from, l.Watermark)
	}
	if len(r.Epochs) > 0 && len(l.Epochs) == 0 {
		from = 0
	}
	r.dropReplaced(func(p tail.Piece) bool { return p.Next > from })
}

// expireReplaced removes the replaced pieces whose time is over, or whose records the tail no longer keeps.
func (r *replica) expireReplaced(now time.Time) {
	kept := r.expiredBelow
	if r.log != nil {
		kept = max(kept, r.log.First)
	}
	r.dropReplaced(func(p tail.Piece) bool { return p.Next <= kept })
	for len(r.replacedAt) < len(r.Replaced) {
		r.replacedAt = append(r.replacedAt, now)
	}
	first := slices.IndexFunc(r.replacedAt, func(at time.Time) bool { return now.Sub(at) < tail.ReplicationLag })
	if first < 0 {
		r.Replaced, r.replacedAt = nil, nil
		return
	}
	r.Replaced, r.replacedAt = r.Replaced[first:], r.replacedAt[first:]
}

func (s *state) expireReplaced(now time.Time) {
	for _, r := range s.replicas {
		r.expireReplaced(now)
	}
	for _, r := range s.history {
		r.expireReplaced(now)
	}
}

// dropReplacedInExpiredPacks keeps frequent restarts from postponing the deletion of a pack.
func (r *round) dropReplacedInExpiredPacks() {
	for _, rep := range r.state.entries() {
		rep.dropReplaced(func(p tail.Piece) bool { return r.hasExpired(r.state.packs[p.Pack]) })
	}
}

// handedOver notes whether the other replicas have stored the records of a removed one, and reports
// whether that has been so for long enough.
func (r *replica) handedOver(stored bool, now time.Time) bool {
	if !stored {
		r.storedElsewhere = time.Time{}
		return false
	}
	if r.storedElsewhere.IsZero() {
		r.storedElsewhere = now
	}
	return len(r.Pieces)+len(r.Replaced) == 0 || now.Sub(r.storedElsewhere) >= tail.ReplicationLag
}
