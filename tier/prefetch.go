package tier

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/segment"
)

const (
	// unusedPrefetchBackoff is how long nothing more is prefetched in a partition that has not been
	// read since its last prefetch. A broker serves only the partitions that it leads.
	unusedPrefetchBackoff = time.Hour
	// prefetchMargin is the number of bytes that are also prefetched before the predicted position,
	// because a consumer is not equally far in all partitions.
	prefetchMargin = 256 << 10
)

// timeIndexSuffix is the suffix of Kafka's time index.
const timeIndexSuffix = ".timeindex"

// inPrefetchBackoff reports whether prefetching in the partition is suspended.
func (p *Partition) inPrefetchBackoff(now time.Time) bool {
	last := p.lastPrefetch.Load()
	return last > 0 && now.Sub(time.Unix(last, 0)) < unusedPrefetchBackoff
}

// claimPrefetch reports whether a prefetch in the partition may start, and if so records the
// prefetch.
func (p *Partition) claimPrefetch(now time.Time) bool {
	last := p.lastPrefetch.Load()
	return !p.inPrefetchBackoff(now) && p.lastPrefetch.CompareAndSwap(last, now.Unix())
}

// noteRemoteRead records a read of a remote segment, which ends the prefetch backoff.
func (p *Partition) noteRemoteRead() {
	if last := p.lastPrefetch.Load(); last > 0 {
		p.lastPrefetch.CompareAndSwap(last, -last)
	}
}

// prefetchTargets predicts where a consumer that reads this segment at off will read in the topic's
// other partitions. The partitions with the closest numbers come first. If the consumer reads the
// oldest records of this partition, the targets are the oldest records of the others. Otherwise
// they are the records with the same timestamp.
func (r *remoteObject) prefetchTargets(off int64) []chunkcache.Place {
	v := r.f.v
	oldest := off == 0 && r.partition.isOldestSegment(r.f)
	at := int64(0)
	if !oldest {
		var err error
		if at, err = r.timeAt(off); err != nil {
			return nil
		}
	}
	var targets []chunkcache.Place
	for _, p := range v.siblingPartitions(r.partition) {
		if p.inPrefetchBackoff(time.Now()) { // avoid reading the partition's indexes
			continue
		}
		if target, ok := p.prefetchTargetAt(at, oldest); ok {
			target.Claim = func() bool { return p.claimPrefetch(time.Now()) }
			targets = append(targets, target)
		}
	}
	return targets
}

// isOldestSegment reports whether a file is the partition's oldest segment.
func (p *Partition) isOldestSegment(f *File) bool {
	p.v.mu.RLock()
	defer p.v.mu.RUnlock()
	return len(p.segments) > 0 && p.segments[0].file == f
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
		files[i], sizes[i] = sys.Reader(fd), st.Size
	}
	return use(segment.KafkaTimes{Offsets: files[0], OffsetsSize: sizes[0], Times: files[1], TimesSize: sizes[1]})
}
