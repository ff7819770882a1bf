package history

import (
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
)

// DeletedSuffix is what Kafka appends to the name of a segment that it deletes a minute later.
const DeletedSuffix = ".deleted"

// recentFor is how long a removed segment is remembered at least.
const recentFor = time.Hour

// A RemovedSegment is a segment that retention has removed, or that the log cleaner has replaced.
type RemovedSegment struct {
	Inode       linux.Handle // it cannot be opened once the broker has unlinked and closed the file
	Start, Next uint64
	Uploaded    bool
	Cleaned     bool // the log cleaner has replaced it
	Original    bool // the log cleaner has not written it
	At          time.Time
}

// Name returns the name that the segment's file has until it is unlinked.
func (s RemovedSegment) Name() string { return backing.SegmentName(s.Start) + DeletedSuffix }

// Recent remembers the segments that the partitions have lost in about the last hour, so that the backup
// can still save those without an upload. P identifies a partition. The methods may be called in parallel.
type Recent[P comparable] struct {
	unsaved chan struct{} // capacity 1

	mu       sync.Mutex             // guards the fields below; a leaf
	segments map[P][]RemovedSegment // in the order of their removal
	pruned   time.Time
}

// NewRecent returns a Recent without segments.
func NewRecent[P comparable]() *Recent[P] {
	return &Recent[P]{unsaved: make(chan struct{}, 1), segments: map[P][]RemovedSegment{}}
}

// Add remembers a segment.
func (r *Recent[P]) Add(p P, s RemovedSegment) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.prune()
	r.segments[p] = append(r.segments[p], s)

	if !s.Uploaded && s.Original {
		select {
		case r.unsaved <- struct{}{}:
		default:
		}
	}
}

// Unsaved receives after the removal of a segment without an upload.
func (r *Recent[P]) Unsaved() <-chan struct{} { return r.unsaved }

// Of returns the segments of a partition.
func (r *Recent[P]) Of(p P) []RemovedSegment {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.prune()
	return slices.Clone(r.segments[p])
}

// IsDeleting reports whether retention has just removed a segment of the partition, and so is in the
// middle of its check.
func (r *Recent[P]) IsDeleting(p P) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := r.segments[p]
	return len(all) > 0 && !all[len(all)-1].Cleaned && time.Since(all[len(all)-1].At) < time.Second
}

// Ping acquires and releases the lock, for the daemon's liveness probe.
func (r *Recent[P]) Ping() { linux.PingLocks(&r.mu) }

// prune forgets the old segments. The caller holds r.mu.
func (r *Recent[P]) prune() {
	if time.Since(r.pruned) < recentFor {
		return
	}
	r.pruned = time.Now()
	for p, all := range r.segments {
		r.segments[p] = slices.DeleteFunc(all, func(s RemovedSegment) bool { return time.Since(s.At) > recentFor })
		if len(r.segments[p]) == 0 {
			delete(r.segments, p)
		}
	}
}
