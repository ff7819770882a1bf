package coldread

import (
	"fmt"
	"math/bits"
	"slices"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/linux"
)

// The kernel does not say whether a READ is read-ahead, whose failure the reader never sees. After such
// a failure it requests each folio again when a reader needs it, however much later, and then does
// report an error. A folio is one page, unless the kernel uses large folios for FUSE. It can then be as
// large as the whole read-ahead, so the size alone does not tell the two requests apart.

// hasLargeFolios reports whether the kernel is Linux 7.4 or later. On earlier ones, no READ counts as a
// large folio, because read-ahead that happens to be aligned would then block the broker's threads.
func hasLargeFolios() bool {
	var major, minor int
	_, _ = fmt.Sscanf(linux.KernelRelease(), "%d.%d", &major, &minor)
	return slices.Compare([]int{major, minor}, []int{7, 4}) >= 0
}

// maxFailedReads is the number of failed READs that are remembered for one segment.
const maxFailedReads = 128

// failedReads are the latest failed READs of more than a page. They do not expire, because their folios
// stay in the page cache. The zero value is empty, and the methods are safe for concurrent use.
type failedReads struct {
	ranges atomic.Pointer[[]byteRange] // newest first; immutable
}

type byteRange struct{ start, end int64 }

func (f *failedReads) add(off int64, size int) {
	for !f.contains(off, size) { // a concurrent call may have won the swap
		ranges := []byteRange{{off, off + int64(size)}}
		old := f.ranges.Load()
		if old != nil {
			ranges = append(ranges, (*old)[:min(len(*old), maxFailedReads-1)]...)
		}
		f.ranges.CompareAndSwap(old, &ranges)
	}
}

// remove forgets a result of find, unless a concurrent call changes the list.
func (f *failedReads) remove(r byteRange) {
	old := f.ranges.Load()
	rest := slices.DeleteFunc(slices.Clone(*old), func(other byteRange) bool { return other == r })
	f.ranges.CompareAndSwap(old, &rest)
}

// find returns the newest READ that covers a range.
func (f *failedReads) find(off int64, size int) (_ byteRange, found bool) {
	if ranges := f.ranges.Load(); ranges != nil {
		for _, r := range *ranges {
			if r.start <= off && off+int64(size) <= r.end {
				return r, true
			}
		}
	}
	return byteRange{}, false
}

func (f *failedReads) contains(off int64, size int) bool {
	_, found := f.find(off, size)
	return found
}

// mayBeFailedFolio reports whether a READ may be the second request for a large folio. The size of a
// folio is a power of two, unless the file ends within it, and its offset is a multiple of that size.
func (r Request) mayBeFailedFolio() bool {
	size := int64(len(r.Buf))
	folio := int64(1) << bits.Len64(uint64(max(size, 1)-1))
	isWhole := size == folio || r.Off+size == r.Object.Size
	return isWhole && r.Off%folio == 0 && r.Segment.failedFolios.contains(r.Off, len(r.Buf))
}
