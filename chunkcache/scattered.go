package chunkcache

import (
	"math"
	"slices"
	"time"
)

const (
	// scatteredFetches is the number of separate ranges of a chunk that are fetched for scattered reads
	// before the next miss fetches the rest of the chunk. By then, these fetches have taken about as
	// long as the whole chunk would.
	scatteredFetches = 3
	// largeRead is the size in bytes above which a read is worth a GET of its own, however many such
	// reads its chunk has had. The rest of the chunk would mostly take bandwidth from other readers.
	largeRead = 256 << 10
)

// isScattered reports whether a miss at pos, in a read of n bytes, should fetch no more than the
// requested range. That is the case if the reader uses random access and is not at the start of the
// object. A large read also must not belong to a sequential reader. A small read must not continue an
// earlier read, and its chunk must have had few such reads. The caller holds c.mu.
func (c *Cache) isScattered(obj *object, o Object, t *table, pos, n int64) bool {
	switch {
	case !o.RandomAccess || pos == 0:
		return false
	case n > largeRead && c.opts.ReadaheadMax > 0: // without read-ahead, no scan is recognized
		return !obj.streams.hasScanNear(pos) && !obj.wasReadUpTo(pos)
	case obj.find(pos-1) != nil:
		return false
	}
	lo, hi := t.chunk(t.chunkAt(pos))
	return obj.at(hi)-obj.at(lo) < scatteredFetches
}

// hasScanNear reports whether a read at off belongs to a scan. s may be nil.
func (s *streams) hasScanNear(off int64) bool {
	return s != nil && slices.ContainsFunc(s.list[:], func(m stream) bool { return m.scan != nil && m.isNear(off) })
}

// wasReadUpTo reports whether the three extents before pos are adjacent, and were read in order. That
// shows a sequential reader even if the object has more readers than streams.
func (o *object) wasReadUpTo(pos int64) bool {
	later := int64(math.MaxInt64)
	for range 3 {
		e := o.find(pos - 1)
		if e == nil || e.accessed > later {
			return false
		}
		pos, later = e.start, e.accessed
	}
	return true
}

// mayBeChance reports whether the reads of s, the last of which has n bytes, may be adjacent by chance.
// Among many random readers of large blocks that happens often to two reads, and hardly ever to three.
func (s *stream) mayBeChance(n int64) bool {
	return n > largeRead && s.from > 0 && s.reads < 3
}

// randomRun counts the bytes of large random reads since they last paused. It is guarded by Cache.mu.
type randomRun struct {
	bytes int64
	last  time.Time
}

// bypassRandomRead reports whether a complete load bypasses the disk as part of a long run of large
// random reads, and records that. Such a run is treated like a long scan, because its writes cost a
// sixth of its speed.
func (c *Cache) bypassRandomRead(e *extent, l *load) bool {
	if !l.scattered {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()

	isWanted := l.keep || c.opts.KeepScans
	if e.length() <= largeRead || isWanted || e.state == removed {
		return false
	}

	run := &c.randomRun
	if time.Since(run.last) >= scanTimeout {
		run.bytes = 0
	}
	run.bytes += e.length()
	run.last = time.Now()

	// Adjacent reads share a batch, so an overlap at either end is no repetition.
	middle := e.start + e.length()/2
	isRepeated := c.bypassed.overlaps(e.obj.hash, span{middle, middle + 1})
	if run.bytes <= longScan || isRepeated {
		return false
	}
	c.bypassed.add(e.obj.hash, span{e.start, e.end})
	return true
}
