package reader

import (
	"iter"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/broker/segment"
)

const (
	// unusedPrefetchBackoff is how long nothing more is prefetched by timestamp in a partition that
	// has not been read since its last such prefetch. A broker serves only the partitions that it leads.
	unusedPrefetchBackoff = time.Hour
	// unusedOldestBackoff is the same for prefetches of the oldest record. It is short because these
	// are small, and because a consumer of a single partition causes them too.
	unusedOldestBackoff = time.Minute
	// recentRead is how long after a read of a partition a prefetch in it causes no backoff. A request
	// may have passed the partition before the prefetch, and Kafka's clients wait this long for it.
	recentRead = 30 * time.Second
	// prefetchMargin is the number of bytes that are also prefetched before the predicted position,
	// because a consumer is not equally far in all partitions.
	prefetchMargin = 256 << 10
)

// prefetchBackoff suspends one kind of prefetch in a partition for some time, or until the
// partition is read.
type prefetchBackoff struct {
	last atomic.Int64 // the last prefetch in Unix seconds
	read atomic.Int64 // the last read in Unix seconds
}

// active reports whether prefetching is suspended.
func (b *prefetchBackoff) active(now time.Time, length time.Duration) bool {
	last := time.Unix(b.last.Load(), 0)
	isUnused := last.Sub(time.Unix(b.read.Load(), 0)) > recentRead
	return isUnused && now.Sub(last) < length
}

// claim reports whether a prefetch may start, and if so records the prefetch.
func (b *prefetchBackoff) claim(now time.Time, length time.Duration) bool {
	last := b.last.Load()
	return !b.active(now, length) && b.last.CompareAndSwap(last, now.Unix())
}

// Backoffs has the prefetch backoffs of one partition. The zero value is ready to use.
type Backoffs struct{ oldest, byTime prefetchBackoff }

// NoteRead records a read of a remote segment, which ends the backoffs.
func (b *Backoffs) NoteRead() {
	now := time.Now().Unix()
	b.oldest.read.Store(now)
	b.byTime.read.Store(now)
}

// A Sibling is another partition of the topic that a consumer reads.
type Sibling interface {
	Backoffs() *Backoffs
	// RemoteAt returns the segment with the timestamp at, in ms, or the oldest segment. It returns false
	// if that segment is local, or in the middle of a step.
	RemoteAt(at int64, oldest bool) (Segment, bool)
}

// Predict returns where a consumer that reads a segment at off will read in the topic's other
// partitions. If it reads the oldest records of its partition, the targets are the oldest records of the
// others. Otherwise they are the records with the same timestamp.
func (r *Reader) Predict(s Segment, off int64, oldest bool, siblings iter.Seq[Sibling]) []chunkcache.PrefetchTarget {
	at := int64(0)
	if !oldest {
		err := r.withTimeIndex(s.Sidecars.Dir, s.Marker.Start, func(k segment.KafkaTimes) (err error) {
			at, err = k.TimeAt(off)
			return err
		})
		if err != nil {
			return nil
		}
	}

	var targets []chunkcache.PrefetchTarget
	for p := range siblings {
		backoff := &p.Backoffs().byTime
		length := unusedPrefetchBackoff
		if oldest {
			backoff = &p.Backoffs().oldest
			length = unusedOldestBackoff
		}
		// A suspended target of the oldest record is kept, because a lookup may need more than its header.
		if !oldest && backoff.active(time.Now(), length) { // avoid reading the partition's indexes
			continue
		}
		if target, ok := r.targetIn(p, at, oldest); ok {
			target.Claim = func() bool { return backoff.claim(time.Now(), length) }
			targets = append(targets, target)
		}
	}
	return targets
}

// targetIn returns the position of a partition's records with the timestamp at, in ms, or of its
// oldest records. It returns false if these records are local.
func (r *Reader) targetIn(p Sibling, at int64, oldest bool) (target chunkcache.PrefetchTarget, ok bool) {
	s, ok := p.RemoteAt(at, oldest)
	if !ok {
		return target, false
	}
	object, err := r.Object(s)
	if err != nil || oldest {
		return chunkcache.PrefetchTarget{Object: object, Exact: true}, err == nil
	}

	off := int64(0)
	err = r.withTimeIndex(s.Sidecars.Dir, s.Marker.Start, func(k segment.KafkaTimes) (err error) {
		off, err = k.PositionAt(at)
		return err
	})
	return chunkcache.PrefetchTarget{Object: object, Off: max(0, off-prefetchMargin)}, err == nil
}
