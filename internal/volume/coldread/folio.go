package coldread

import (
	"fmt"
	"math/bits"
	"slices"
	"sync"

	"golang.org/x/sys/unix"
)

// The kernel does not say whether a READ is read-ahead, whose failure the reader never sees. After such
// a failure it requests each folio again when a reader needs it, however much later, and then does
// report an error. A folio is one page, unless the kernel uses large folios for FUSE. It can then be as
// large as the whole read-ahead, so the size alone does not tell the two requests apart.

// hasLargeFolios reports whether the kernel is Linux 7.4 or later. On earlier ones, no READ counts as a
// large folio, because read-ahead that happens to be aligned would then block the broker's threads.
func hasLargeFolios() bool {
	var kernel unix.Utsname
	var major, minor int
	if unix.Uname(&kernel) == nil {
		_, _ = fmt.Sscanf(unix.ByteSliceToString(kernel.Release[:]), "%d.%d", &major, &minor)
	}
	return slices.Compare([]int{major, minor}, []int{7, 4}) >= 0
}

// maxFailedReads is the number of failed READs that are remembered for one segment.
const maxFailedReads = 128

// failedReads are the latest failed READs of more than a page. They do not expire, because their folios
// stay in the page cache. The zero value is empty, and the methods are safe for concurrent use.
type failedReads struct {
	mu     sync.Mutex
	ranges []byteRange
}

type byteRange struct{ start, end int64 }

func (f *failedReads) add(off int64, size int) {
	if f.contains(off, size) {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ranges = append(f.ranges, byteRange{off, off + int64(size)})
	f.ranges = f.ranges[max(0, len(f.ranges)-maxFailedReads):]
}

func (f *failedReads) contains(off int64, size int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.ContainsFunc(f.ranges, func(r byteRange) bool { return r.start <= off && off+int64(size) <= r.end })
}

// mayBeFailedFolio reports whether a READ may be the second request for a large folio. The size of a
// folio is a power of two, unless the file ends within it, and its offset is a multiple of that size.
func (r Request) mayBeFailedFolio() bool {
	size := int64(len(r.Buf))
	folio := int64(1) << bits.Len64(uint64(max(size, 1)-1))
	isWhole := size == folio || r.Off+size == r.Object.Size
	return isWhole && r.Off%folio == 0 && r.Segment.failed.contains(r.Off, len(r.Buf))
}
