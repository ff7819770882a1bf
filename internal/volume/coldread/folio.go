package coldread

import (
	"math/bits"
	"sync"
)

// The kernel does not say whether a READ is read-ahead, whose failure the reader never sees. After such
// a failure it requests each folio again when a reader needs it, however much later, and then does
// report an error. A folio is one page, unless the kernel uses large folios for FUSE. It can then be as
// large as the whole read-ahead, so the size alone does not tell the two requests apart.

// failedRange is the smallest range that contains all failed READs of more than a page. The zero value
// is empty, and the methods are safe for concurrent use.
type failedRange struct {
	mu         sync.Mutex
	start, end int64
}

func (f *failedRange) add(off int64, size int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.end == 0 || off < f.start {
		f.start = off
	}
	f.end = max(f.end, off+int64(size))
}

func (f *failedRange) contains(off int64, size int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.start <= off && off+int64(size) <= f.end
}

// mayBeFailedFolio reports whether a READ may be the second request for a large folio. The size of a
// folio is a power of two, unless the file ends within it, and its offset is a multiple of that size.
func (r Request) mayBeFailedFolio() bool {
	size := int64(len(r.Buf))
	folio := int64(1) << bits.Len64(uint64(max(size, 1)-1))
	isWhole := size == folio || r.Off+size == r.Object.Size
	return isWhole && r.Off%folio == 0 && r.Segment.failed.contains(r.Off, len(r.Buf))
}
