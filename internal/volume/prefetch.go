package volume

import (
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/marker"
)

// A remoteObject is a remote segment in relation to the segments around it.
type remoteObject struct {
	chunkcache.Object // set only by tryRemoteObject
	f                 *File
	rec               marker.Marker
	link              link
	partition         *Partition // nil if nothing is prefetched in other partitions
}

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

// noteRemoteRead records a read of a remote segment, which ends the prefetch backoffs.
func (p *Partition) noteRemoteRead() {
	now := time.Now().Unix()
	p.oldestBackoff.read.Store(now)
	p.timeBackoff.read.Store(now)
}

// prefetchTargets predicts where a consumer that reads this segment at off will read in the topic's
// other partitions. The partitions with the closest numbers come first. If the consumer reads the
// oldest records of this partition, the targets are the oldest records of the others. Otherwise
// they are the records with the same timestamp.
func (r *remoteObject) prefetchTargets(off int64) []chunkcache.PrefetchTarget {
	oldest := r.isOldestRecord(off)
	at := int64(0)
	if !oldest {
		var err error
		if at, err = r.timeAt(off); err != nil {
			return nil
		}
	}
	var targets []chunkcache.PrefetchTarget
	for _, p := range r.f.table.siblingPartitions(r.partition) {
		backoff := &p.timeBackoff
		length := unusedPrefetchBackoff
		if oldest {
			backoff = &p.oldestBackoff
			length = unusedOldestBackoff
		}
		// A suspended target of the oldest record is kept, because a lookup may need more than its header.
		if !oldest && backoff.active(time.Now(), length) { // avoid reading the partition's indexes
			continue
		}
		if target, ok := prefetchTargetAt(p.Segments(), at, oldest); ok {
			target.Claim = func() bool { return backoff.claim(time.Now(), length) }
			targets = append(targets, target)
		}
	}
	return targets
}

// isOldestRecord reports whether off is the start of the partition's oldest segment.
func (r *remoteObject) isOldestRecord(off int64) bool {
	return off <= 0 && r.f.table.isOldestSegment(r.partition, r.f)
}

// prefetchTargetAt returns the position of the records with the timestamp at, in ms, or of the
// oldest records. It returns false if these records are local.
func prefetchTargetAt(segments []Segment, at int64, oldest bool) (chunkcache.PrefetchTarget, bool) {
	for _, s := range segments {
		if !oldest && hasObject(s.State) && s.Record.MaxTimestamp/1000 < at {
			continue
		}
		r, ok := s.File.tryRemoteObject()
		if !ok || oldest {
			return chunkcache.PrefetchTarget{Object: r.Object, Exact: true}, ok
		}
		off := int64(0)
		err := s.File.table.reader.WithTimeIndex(r.link.dir(), r.rec.Start, func(k segment.KafkaTimes) (err error) {
			off, err = k.PositionAt(at)
			return err
		})
		return chunkcache.PrefetchTarget{Object: r.Object, Off: max(0, off-prefetchMargin)}, err == nil
	}
	return chunkcache.PrefetchTarget{}, false
}

// timeAt returns the timestamp, in ms, of the records at a byte position.
func (r *remoteObject) timeAt(off int64) (at int64, err error) {
	err = r.f.table.reader.WithTimeIndex(r.link.dir(), r.rec.Start, func(k segment.KafkaTimes) (err error) {
		at, err = k.TimeAt(off)
		return err
	})
	return at, err
}
