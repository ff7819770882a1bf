package volume

import (
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
)

// This file remembers the recently removed segments for the backup.

// A RemovedSegment is a segment that retention has removed, or that the log cleaner has replaced.
type RemovedSegment struct {
	Inode       linux.Handle // it cannot be opened once the broker has unlinked and closed the file
	Start, Next uint64
	Uploaded    bool
	Cleaned     bool // the log cleaner has replaced it
	Original    bool // the log cleaner has not written it

	at time.Time
}

// Name returns the name that the segment's file has until it is unlinked.
func (s RemovedSegment) Name() string { return backing.SegmentName(s.Start) + deletedSuffix }

// recentFor is how long a removed segment is remembered at least.
const recentFor = time.Hour

// Unsaved receives after the removal of a segment without an upload.
func (rs *Removals) Unsaved() <-chan struct{} { return rs.unsaved }

// Recent returns the segments that a partition has lost in about the last hour, if it has a history.
func (rs *Removals) Recent(p *Partition) []RemovedSegment {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.prune()
	return slices.Clone(rs.recent[p])
}

// prune forgets the old segments. The caller holds rs.mu.
func (rs *Removals) prune() {
	if time.Since(rs.pruned) < recentFor {
		return
	}
	rs.pruned = time.Now()
	for p, all := range rs.recent {
		rs.recent[p] = slices.DeleteFunc(all, func(s RemovedSegment) bool { return time.Since(s.at) > recentFor })
		if len(rs.recent[p]) == 0 {
			delete(rs.recent, p)
		}
	}
}

// isDeleting reports whether retention has just removed a segment of the partition, and so is in the
// middle of its check.
func (rs *Removals) isDeleting(p *Partition) bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	all := rs.recent[p]
	return len(all) > 0 && !all[len(all)-1].Cleaned && time.Since(all[len(all)-1].at) < time.Second
}
