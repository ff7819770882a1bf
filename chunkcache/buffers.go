package chunkcache

import (
	"math/bits"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache/internal/chunkfile"
	"github.com/tierfs/tierfs/internal/linux"
)

const (
	// bufferGranularity is the unit to which the size of a large buffer is rounded up, so that
	// there are few distinct sizes. Smaller sizes are rounded up by at most an eighth.
	bufferGranularity = 256 << 10
	// hugePage is the size of a transparent huge page. The kernel allocates and frees huge pages
	// several times as fast as the same amount of small pages.
	hugePage = 2 << 20
)

// buffers allocates the memory that fetches fill. The memory is mapped and not on the Go heap,
// because chunks are large and short-lived, and would double the memory use until the next garbage
// collection. Some buffers are kept for reuse, because getting pages from the kernel costs as much
// as filling them.
type buffers struct {
	// locked is set if the buffers are locked in memory; see Cache.Borrow. Under a limit, they must not
	// take the amount that the process needs for other memory.
	locked bool

	limit atomic.Int64 // idle buffers are kept while they and the used ones have at most this size
	inUse atomic.Int64 // bytes in use by fetches

	mu   sync.Mutex
	idle [][]byte // most recent last; guarded by mu, like size
	size int      // total bytes in idle
}

// get returns a buffer of n bytes with undefined content.
func (b *buffers) get(n int) []byte {
	b.inUse.Add(int64(n))
	unit := min(max(1<<bits.Len(uint(n))/16, chunkfile.BlockSize), bufferGranularity)
	whole := (n + unit - 1) / unit * unit
	if p := b.reuse(whole); p != nil {
		return p[:n]
	}
	b.shrink(b.limit.Load() - b.inUse.Load())
	return b.mapBuffer(whole)[:n]
}

// mapBuffer returns new memory, which is page-aligned unless it has to come from the heap.
func (b *buffers) mapBuffer(size int) []byte {
	p, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil { // too many mappings, or out of memory, which make will report
		return make([]byte, size)
	}
	if b.locked {
		_ = linux.LockOnFault(p) // fails only beyond a limit
	}

	// The rest is only an optimization. Without it, the pages are faulted in one by one.
	if size >= hugePage {
		_ = unix.Madvise(p, unix.MADV_HUGEPAGE)
		// A huge page can take tens of milliseconds to allocate. MADV_POPULATE_WRITE would hold the
		// process's mmap lock for that time and block every munmap(2), but a page fault does not.
		for i := 0; i < size; i += hugePage {
			p[i] = 0
		}
	}
	_ = unix.Madvise(p, unix.MADV_POPULATE_WRITE)
	return p
}

// reuse returns an idle buffer of the given size or up to an eighth larger, or nil if there is
// none.
func (b *buffers) reuse(whole int) []byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := len(b.idle) - 1; i >= 0; i-- {
		if p := b.idle[i]; len(p) >= whole && len(p) <= whole+whole/8 {
			b.idle = append(b.idle[:i], b.idle[i+1:]...)
			b.size -= len(p)
			return p
		}
	}
	return nil
}

// put takes back a buffer that get returned. The caller must not use it afterwards. If too many
// buffers are idle, the oldest are freed, because their sizes are no longer in demand. The newest
// always stays, because a scan at the memory limit needs a buffer again at once.
func (b *buffers) put(p []byte) {
	inUse := b.inUse.Add(-int64(len(p)))
	b.mu.Lock()
	b.idle = append(b.idle, p[:cap(p)])
	b.size += cap(p)
	b.mu.Unlock()
	b.shrink(max(b.limit.Load()-inUse, int64(cap(p))))
}

// setLimit changes the limit, and frees the idle buffers that exceed it.
func (b *buffers) setLimit(limit int64) {
	b.limit.Store(limit)
	b.shrink(limit - b.inUse.Load())
}

// mapped returns the size of all used and idle buffers.
func (b *buffers) mapped() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return int64(b.size) + b.inUse.Load()
}

// drop frees the idle buffers.
func (b *buffers) drop() { b.shrink(0) }

// shrink frees idle buffers, oldest first, until their total size is at most limit.
func (b *buffers) shrink(limit int64) {
	var surplus [][]byte
	b.mu.Lock()
	for len(b.idle) > 0 && int64(b.size) > limit {
		surplus = append(surplus, b.idle[0])
		b.idle, b.size = b.idle[1:], b.size-len(b.idle[0])
	}
	b.mu.Unlock()
	for _, p := range surplus {
		_ = unix.Munmap(p) // fails with EINVAL for a heap buffer
	}
}
