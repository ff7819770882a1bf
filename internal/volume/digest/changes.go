package digest

import (
	"math"
	"slices"
	"sync"

	"github.com/minio/crc64nvme"
)

const (
	// maxExtents limits the separate written ranges of a file. Reordered WRITEs cause only a few.
	maxExtents = 256
	// maxLastPages is the number of writes whose last page is remembered.
	maxLastPages = 32
	// fullWrite is the size of the largest WRITE, which seldom ends at the end of the file.
	fullWrite = 1 << 20
)

// A changeLog records which bytes of a file have been written, and whether any of them has changed
// after it was claimed for hashing.
type changeLog struct {
	mu           sync.Mutex // guards the fields below; never held during I/O or the hashing of a chunk
	reported     int64      // the number of changes
	written      []extent   // ascending; they do not touch each other
	claimed      int64      // the bytes below are hashed, or being hashed
	preallocated bool       // the file may extend beyond the broker's data
	discarded    bool

	// If the broker fills a page while its write-back begins, the kernel sends the full page twice.
	// That page ends one WRITE and begins a later one, and its checksum shows that nothing has changed.
	lastPages []pageSum // oldest first
}

type extent struct{ start, end int64 }

type pageSum struct {
	start int64
	crc   uint64
}

// Wrote reports that data has been written at off. The writes of a file must be reported in the order
// in which they were made.
func (r *Running) Wrote(off int64, data [][]byte) {
	end := off
	for _, p := range data {
		end += int64(len(p))
	}

	c := &r.changes
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reported++
	if c.discarded || end == off {
		return
	}

	changed := extent{off, end}
	if c.repeatsPage(changed, data) {
		changed.start += pageSize()
	}
	c.invalidate(changed)
	c.addWritten(extent{off, end})

	last := end - pageSize()
	endsWithPage := end == pageStart(end) && last >= changed.start
	if endsWithPage && end-off < fullWrite {
		c.lastPages = slices.Delete(c.lastPages, 0, max(len(c.lastPages)+1-maxLastPages, 0))
		c.lastPages = append(c.lastPages, pageSum{last, pageCRC(data, last-off)})
	}
}

// Truncated reports that the file's size may have been set. No write may have been in flight.
func (r *Running) Truncated(size int64) {
	c := &r.changes
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reported++
	c.invalidate(extent{size, math.MaxInt64})

	c.written = slices.DeleteFunc(c.written, func(e extent) bool { return e.start >= size })
	var end int64
	if n := len(c.written); n > 0 {
		end = min(c.written[n-1].end, size)
		c.written[n-1].end = end
	}
	c.preallocated = c.preallocated || size > end
}

// Allocated reports an allocation of space that has changed no byte of the file.
func (r *Running) Allocated() {
	c := &r.changes
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reported++
	c.preallocated = true
}

// Missed reports whether the digest was told of fewer changes than the given number of finished ones.
func (r *Running) Missed(changes int64) bool {
	c := &r.changes
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.reported < changes
}

// HasGap reports whether written bytes cannot be hashed until an earlier range has been written.
func (r *Running) HasGap() bool {
	c := &r.changes
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.discarded && slices.ContainsFunc(c.written, func(e extent) bool { return e.start > 0 })
}

// Discard makes Finish fail from now on.
func (r *Running) Discard() {
	c := &r.changes
	c.mu.Lock()
	defer c.mu.Unlock()
	c.discarded = true
}

// repeatsPage reports whether a write begins with a page that the file already has.
func (c *changeLog) repeatsPage(write extent, data [][]byte) bool {
	i := slices.IndexFunc(c.lastPages, func(p pageSum) bool { return p.start == write.start })
	return i >= 0 && write.end-write.start >= pageSize() && c.lastPages[i].crc == pageCRC(data, 0)
}

// invalidate forgets what is known about the content of a range.
func (c *changeLog) invalidate(e extent) {
	if e.start == e.end {
		return
	}
	if e.start < c.claimed {
		c.discarded = true
	}
	c.lastPages = slices.DeleteFunc(c.lastPages, func(p pageSum) bool {
		return p.start < e.end && e.start < p.start+pageSize()
	})
}

// addWritten merges e with the extents that it touches.
func (c *changeLog) addWritten(e extent) {
	first := 0
	for first < len(c.written) && c.written[first].end < e.start {
		first++
	}
	behind := first
	for behind < len(c.written) && c.written[behind].start <= e.end {
		e = extent{min(e.start, c.written[behind].start), max(e.end, c.written[behind].end)}
		behind++
	}

	c.written = slices.Replace(c.written, first, behind, e)
	if len(c.written) > maxExtents {
		c.discarded = true
	}
}

// unclaimed returns the range that can be hashed next, which ends where the kernel is not expected
// to send other bytes. claimed is math.MaxInt64 if the digest is discarded.
func (c *changeLog) unclaimed() (claimed, stable int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.discarded:
		return math.MaxInt64, 0
	case len(c.written) == 0 || c.written[0].start > 0:
		return c.claimed, 0
	case c.preallocated: // the last page looks full even if it is not
		return c.claimed, pageStart(c.written[0].end - 1)
	}
	return c.claimed, pageStart(c.written[0].end)
}

// claim sets the position below which a change discards the digest, unless it is discarded already.
func (c *changeLog) claim(end int64) (ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.claimed = end
	return !c.discarded
}

func (c *changeLog) isPreallocated() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.preallocated
}

// covers reports whether exactly so many changes were reported, and have written exactly size bytes.
func (c *changeLog) covers(size, changes int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.reported == changes && slices.Equal(c.written, []extent{{0, size}})
}

// pageCRC returns the checksum of the page that begins skip bytes into data.
func pageCRC(data [][]byte, skip int64) (crc uint64) {
	left := pageSize()
	for _, p := range data {
		from := min(skip, int64(len(p)))
		n := min(left, int64(len(p))-from)
		crc = crc64nvme.Update(crc, p[from:from+n])
		skip -= from
		left -= n
	}
	return crc
}
