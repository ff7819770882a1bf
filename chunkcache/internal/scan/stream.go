package chunkcache

import (
	"slices"
	"time"
)

// maxStreams is the number of readers of one object that are tracked at a time.
const maxStreams = 8

// slack is how far a read may be from the expected position and still belong to a stream. The
// kernel sends several READs at once, and brokers read a header before they send the batch.
const slack = 1 << 20

// stream tracks a sequential reader of an object.
type stream struct {
	from      int64 // the position of the first read
	next      int64 // the expected position of the next read; 0 if the entry is unused
	ahead     int64 // the end of the read-ahead
	aheadNext int64 // the end of the read-ahead in the next object
	preloaded int64 // only for the caller: the end of the files that it has loaded into the page cache
	reads     int   // that have advanced the stream
	lastUse   uint32
	scan      *scan // nil until the reader has continued past its first fetch
}

// isNear reports whether a read at off belongs to the stream. A read within the trail of a scan is
// the retry of a failed send, and no second reader.
func (s *stream) isNear(off int64, now time.Time) bool {
	if s.isExpected() && !s.scan.isLeaving(now) {
		return false
	}
	behind := int64(slack)
	if s.scan.bypasses() {
		behind = max(slack, s.scan.trailSize)
	}
	return s.next > 0 && off >= s.next-behind && off <= s.next+slack
}

// streams are the readers of one object. They are recognized by their positions.
type streams struct {
	uses uint32
	list [maxStreams]stream
}

// match returns the stream to which a read of [off, end) belongs, and whether the read continues
// it. If there is no such stream, match adds one.
func (s *streams) match(off, end int64, now time.Time) (m *stream, continues bool) {
	s.uses++
	for i := range s.list {
		m := &s.list[i]
		if m.isNear(off, now) {
			m.lastUse = s.uses
			return m, end > m.next
		}
	}
	return s.add(stream{from: off, next: end, ahead: end, reads: 1}), false
}

// add replaces the least recently used stream with m.
func (s *streams) add(m stream) *stream {
	s.uses++
	oldest := &s.list[0]
	for i := range s.list {
		if other := &s.list[i]; s.uses-other.lastUse > s.uses-oldest.lastUse {
			oldest = other
		}
	}
	m.lastUse = s.uses
	*oldest = m
	return oldest
}

// hasScanNear reports whether a read at off belongs to a scan. s may be nil.
func (s *streams) hasScanNear(off int64, now time.Time) bool {
	return s != nil && slices.ContainsFunc(s.list[:], func(m stream) bool { return m.scan != nil && m.isNear(off, now) })
}

// mayBeChance reports whether the reads of s, the last of which has n bytes, may be adjacent by chance.
// Among many random readers of large blocks that happens often to two reads, and hardly ever to three.
func (s *stream) mayBeChance(n int64) bool {
	return n > largeRead && s.from > 0 && s.reads < 3
}

// expect adds the stream with which sc will enter the object, which has been read ahead up to until. It
// returns nil if sc has already entered.
func (s *streams) expect(until int64, sc *scan) *stream {
	i := slices.IndexFunc(s.list[:], func(m stream) bool { return m.scan == sc })
	if i < 0 {
		return s.add(stream{next: 1, ahead: until, scan: sc})
	}
	m := &s.list[i]
	if !m.isExpected() {
		return nil
	}
	m.ahead = until
	return m
}

// isExpected reports whether the reader of s is still in an earlier object. Such a stream waits at
// position 1, because 0 marks an unused entry.
func (s *stream) isExpected() bool { return s.next == 1 && s.scan != nil }
