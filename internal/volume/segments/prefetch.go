package segments

import (
	"cmp"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/segment"
)

const (
	// unusedPrefetchBackoff is how long nothing more is prefetched by timestamp in a partition that
	// has not been read since its last such prefetch. A broker serves only the partitions that it leads.
	unusedPrefetchBackoff = time.Hour
	// unusedOldestBackoff is the same for prefetches of the oldest record. It is short because these
	// are small, and because a consumer of a single partition causes them too.
	unusedOldestBackoff = time.Minute
	// prefetchMargin is the number of bytes that are also prefetched before the predicted position,
	// because a consumer is not equally far in all partitions.
	prefetchMargin = 256 << 10
)

// timeIndexSuffix is the suffix of Kafka's time index.
const timeIndexSuffix = ".timeindex"

// prefetchBackoff suspends one kind of prefetch in a partition for some time, or until the
// partition is read.
type prefetchBackoff struct {
	last atomic.Int64 // the last prefetch in Unix seconds, or 0 if a read has followed it
}

// active reports whether prefetching is suspended.
func (b *prefetchBackoff) active(now time.Time, length time.Duration) bool {
	last := b.last.Load()
	return last > 0 && now.Sub(time.Unix(last, 0)) < length
}

// claim reports whether a prefetch may start, and if so records the prefetch.
func (b *prefetchBackoff) claim(now time.Time, length time.Duration) bool {
	last := b.last.Load()
	return !b.active(now, length) && b.last.CompareAndSwap(last, now.Unix())
}

// end allows prefetching again.
func (b *prefetchBackoff) end() {
	if b.last.Load() > 0 {
		b.last.Store(0)
	}
}

// noteRemoteRead records a read of a remote segment, which ends the prefetch backoffs.
func (p *Partition) noteRemoteRead() {
	p.oldestBackoff.end()
	p.timeBackoff.end()
}

// prefetchTargets predicts where a consumer that reads this segment at off will read in the topic's
// other partitions. The partitions with the closest numbers come first. If the consumer reads the
// oldest records of this partition, the targets are the oldest records of the others. Otherwise
// they are the records with the same timestamp.
func (r *remoteObject) prefetchTargets(off int64) []chunkcache.Place {
	v := r.f.v
	oldest := r.isOldestRecord(off)
	at := int64(0)
	if !oldest {
		var err error
		if at, err = r.timeAt(off); err != nil {
			return nil
		}
	}
	var targets []chunkcache.Place
	for _, p := range v.siblingPartitions(r.partition) {
		backoff := &p.timeBackoff
		length := unusedPrefetchBackoff
		if oldest {
			backoff = &p.oldestBackoff
			length = unusedOldestBackoff
		}
		if backoff.active(time.Now(), length) { // avoid reading the partition's indexes
			continue
		}
		if target, ok := p.prefetchTargetAt(at, oldest); ok {
			target.Claim = func() bool { return backoff.claim(time.Now(), length) }
			targets = append(targets, target)
		}
	}
	return targets
}

// isOldestRecord reports whether off is the start of the partition's oldest segment.
func (r *remoteObject) isOldestRecord(off int64) bool {
	p := r.partition
	if off > 0 {
		return false
	}
	p.v.mu.RLock()
	defer p.v.mu.RUnlock()
	return len(p.segments) > 0 && p.segments[0].file == r.f
}

// siblingPartitions returns the other tiered partitions of a topic, those with the closest numbers
// first.
func (v *Volume) siblingPartitions(own *Partition) (others []*Partition) {
	distance := map[*Partition]int{}
	v.mu.RLock()
	number, _ := strconv.Atoi(own.name.Number)
	for _, p := range v.partitions {
		if p != own && p.name.Topic == own.name.Topic && p.reason == "" {
			n, _ := strconv.Atoi(p.name.Number)
			distance[p] = max(n-number, number-n)
			others = append(others, p)
		}
	}
	v.mu.RUnlock()
	slices.SortFunc(others, func(a, b *Partition) int { return cmp.Compare(distance[a], distance[b]) })
	return others
}

// prefetchTargetAt returns the position of the records with the timestamp at, in ms, or of the
// oldest records. It returns false if these records are local.
func (p *Partition) prefetchTargetAt(at int64, oldest bool) (chunkcache.Place, bool) {
	for _, s := range p.Segments() {
		if !oldest && hasObject(s.State) && s.Record.MaxTimestamp/1000 < at {
			continue
		}
		r, ok := s.File.tryRemoteObject()
		if !ok || oldest {
			return chunkcache.Place{Object: r.Object, Exact: true}, ok
		}
		off := int64(0)
		err := r.withTimeIndex(func(k segment.KafkaTimes) (err error) {
			off, err = k.PositionAt(at)
			return err
		})
		return chunkcache.Place{Object: r.Object, Off: max(0, off-prefetchMargin)}, err == nil
	}
	return chunkcache.Place{}, false
}

// timeAt returns the timestamp, in ms, of the records at a byte position.
func (r *remoteObject) timeAt(off int64) (at int64, err error) {
	err = r.withTimeIndex(func(k segment.KafkaTimes) (err error) {
		at, err = k.TimeAt(off)
		return err
	})
	return at, err
}

// withTimeIndex opens the segment's local offset index and time index, and calls use with them.
func (r *remoteObject) withTimeIndex(use func(segment.KafkaTimes) error) error {
	dir, err := r.f.v.openDir(r.link.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	var files [2]sys.Reader
	var sizes [2]int64
	for i, suffix := range []string{r.f.v.Broker().IndexSuffix(), timeIndexSuffix} {
		name := segment.Stem(r.rec.Start) + suffix
		fd, err := unix.Openat(dir, name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
		if err != nil {
			return sys.PathError("open", name, err)
		}
		defer unix.Close(fd)
		var st unix.Stat_t
		if err := unix.Fstat(fd, &st); err != nil {
			return sys.PathError("stat", name, err)
		}
		files[i] = sys.Reader(fd)
		sizes[i] = st.Size
	}
	return use(segment.KafkaTimes{Offsets: files[0], OffsetsSize: sizes[0], Times: files[1], TimesSize: sizes[1]})
}
