package chunkcache

import "time"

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
	preloaded int64 // the end of the files that were preloaded into the page cache
	window    int64 // chunks to read ahead; 0 after the first read
	lastUse   uint32
	early     bool      // the read-ahead began before the reader was known to be sequential
	entered   time.Time // when the reader reached its current chunk
}

// streams are the readers of one object. They are recognized by their positions.
type streams struct {
	uses uint32
	list [maxStreams]stream
}

// match returns the stream to which a read of [off, end) belongs, and whether the read continues
// it. If there is no such stream, match replaces the least recently used one.
func (s *streams) match(off, end int64) (m *stream, continues bool) {
	s.uses++
	oldest := &s.list[0]
	for i := range s.list {
		m := &s.list[i]
		if m.next > 0 && off >= m.next-slack && off <= m.next+slack {
			m.lastUse = s.uses
			return m, end > m.next
		}
		if s.uses-m.lastUse > s.uses-oldest.lastUse {
			oldest = m
		}
	}
	*oldest = stream{from: off, next: end, ahead: end, lastUse: s.uses}
	return oldest, false
}

// advance records a read of n bytes at off, and reads ahead once the reader continues past its
// first fetch, or with that fetch if startEarly allows it. planned is set if the read has queued a
// fetch. The window is resized at each chunk that the reader reaches. At the end of the object,
// read-ahead continues in the next object. The caller holds c.mu.
func (c *Cache) advance(obj *object, o Object, off, n int64, planned bool) {
	if obj.streams == nil {
		obj.streams = new(streams)
	}
	s, continues := obj.streams.match(off, off+n)
	if !continues && planned && s.from == off && !o.RandomAccess {
		continues = c.startEarly(s)
	}
	if !continues || c.opts.ReadaheadMax == 0 {
		return
	}
	size := c.opts.ChunkSize
	before := s.next / size
	s.next = off + n
	if s.next >= o.Size {
		delete(c.backfills, obj)
	}
	switch {
	case s.early && !planned && s.next-s.from >= size/2:
		c.confirmEarly(s)
	case s.early:
	case s.window > 0 && s.entered.IsZero(): // the reader has come from the previous object
		s.entered = time.Now()
	case s.window == 0 && s.next-s.from < c.opts.FirstFetch && s.next < o.Size:
		return
	case s.window == 0:
		s.window = c.firstWindow()
		s.entered = time.Now()
	case s.next/size > before:
		c.resizeWindow(s, time.Now())
	}
	c.preloadAfter(obj, s, off)
	goal := (s.next/size + 1 + s.window) * size
	if beyond := wholeChunks(goal-o.Size, size); beyond > s.aheadNext && o.Next != nil && !obj.readingNext && !c.diskFailing() {
		s.aheadNext = beyond
		c.readNextAhead(obj, o.Next, beyond, s.window)
	}
	until := min(o.Size, goal)
	if until <= s.ahead || s.next >= o.Size || c.diskFailing() {
		return
	}
	from := max(s.next, s.ahead)
	s.ahead = until
	if t := c.cachedTable(obj, o.Size); t != nil {
		s.ahead = c.readAhead(obj, o, t, from, until)
		return
	}
	call := c.loadTable(obj, o)
	call.ahead = append(call.ahead, [2]int64{from, until})
}

// wholeChunks rounds n bytes to the nearest multiple of the chunk size, but not to 0 if n is
// positive. The read-ahead must end at such a multiple, because it later continues from there.
func wholeChunks(n, size int64) int64 {
	if n <= 0 {
		return 0
	}
	return max(1, (n+size/2)/size) * size
}

// readAhead queues fetches for the missing data between from and approximately until, in whole
// chunks. It returns the position that it reached, which is less than until if addBackground
// rejected a fetch. The caller holds c.mu.
func (c *Cache) readAhead(obj *object, o Object, t *table, from, until int64) int64 {
	defer c.dispatch()
	last := t.chunkAt(max(from, until-c.opts.ChunkSize/2))
	if until >= o.Size { // the last chunk may be shorter than half a chunk
		last = t.chunkAt(o.Size - 1)
	}
	for k := t.chunkAt(from); k <= last; k++ {
		lo, hi := t.chunk(k)
		for _, g := range c.missing(obj, t, max(lo, from), hi) {
			if !c.addBackground(obj, &load{object: o, table: t, start: g[0], end: g[1], class: ahead, forStream: true}) {
				return max(from, g[0])
			}
		}
	}
	return until
}
