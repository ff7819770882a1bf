package scan

import (
	"slices"
	"time"
)

// maxStreams is the number of readers of one object that are tracked at a time.
const maxStreams = 8

// slack is how far a read may be from the expected position and still belong to a stream. The
// kernel sends several READs at once, and brokers read a header before they send the batch.
const slack = 1 << 20

// Stream tracks a sequential reader of an object.
type Stream struct {
	From      int64 // the position of the first read
	Next      int64 // the expected position of the next read; 0 if the entry is unused
	Ahead     int64 // the end of the read-ahead
	aheadNext int64 // the end of the read-ahead in the next object
	Preloaded int64 // only for the caller: the end of the files that it has loaded into the page cache
	reads     int   // that have advanced the stream
	lastUse   uint32
	Scan      *Scan // nil until the reader has continued past its first fetch
}

// isNear reports whether a read at off belongs to the stream. A read within the trail of a scan is
// the retry of a failed send, and no second reader.
func (s *Stream) isNear(off int64, now time.Time) bool {
	if s.isExpected() && !s.Scan.isLeaving(now) {
		return false
	}
	behind := int64(slack)
	if s.Scan.Bypasses() {
		behind = max(slack, s.Scan.trailSize)
	}
	return s.Next > 0 && off >= s.Next-behind && off <= s.Next+slack
}

// Streams are the readers of one object. They are recognized by their positions.
type Streams struct {
	uses uint32
	list [maxStreams]Stream
}

// match returns the stream to which a read of [off, end) belongs, and whether the read continues
// it. If there is no such stream, match adds one.
func (s *Streams) match(off, end int64, now time.Time) (m *Stream, continues bool) {
	s.uses++
	for i := range s.list {
		m := &s.list[i]
		if m.isNear(off, now) {
			m.lastUse = s.uses
			return m, end > m.Next
		}
	}
	return s.add(Stream{From: off, Next: end, Ahead: end, reads: 1}), false
}

// add replaces the least recently used stream with m.
func (s *Streams) add(m Stream) *Stream {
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
func (s *Streams) hasScanNear(off int64, now time.Time) bool {
	return s != nil && slices.ContainsFunc(s.list[:], func(m Stream) bool { return m.Scan != nil && m.isNear(off, now) })
}

// mayBeChance reports whether the reads of s, the last of which has n bytes, may be adjacent by chance.
// Among many random readers of large blocks that happens often to two reads, and hardly ever to three.
func (s *Stream) mayBeChance(n int64) bool {
	return n > largeRead && s.From > 0 && s.reads < 3
}

// Expect adds the stream with which sc will enter the object, which has been read ahead up to until. It
// returns nil if sc has already entered.
func (s *Streams) Expect(until int64, sc *Scan) *Stream {
	i := slices.IndexFunc(s.list[:], func(m Stream) bool { return m.Scan == sc })
	if i < 0 {
		return s.add(Stream{Next: 1, Ahead: until, Scan: sc})
	}
	m := &s.list[i]
	if !m.isExpected() {
		return nil
	}
	m.Ahead = until
	return m
}

// isExpected reports whether the reader of s is still in an earlier object. Such a stream waits at
// position 1, because 0 marks an unused entry.
func (s *Stream) isExpected() bool { return s.Next == 1 && s.Scan != nil }
