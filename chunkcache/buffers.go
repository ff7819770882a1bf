package chunkcache

import (
	"math/bits"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

const (
	// bufferGrain divides the size of larger buffers, so that few sizes exist. Smaller ones are a power of two.
	bufferGrain = 256 << 10
	// hugePage is the size of a transparent huge page. The kernel gives and takes these several times as fast as the same bytes in small pages.
	hugePage = 2 << 20
)

// buffers allocates the memory that fetches fill. It is mapped, not taken from the heap: chunks are large and short-lived,
// and on the heap they would double the memory in use until the next garbage collection. Some buffers are kept for reuse,
// because getting pages from the kernel costs as much as filling them.
type buffers struct {
	limit int64 // bytes that are kept for reuse, as long as these and those in use are no more than twice as many

	lent atomic.Int64 // bytes in use by fetches

	mu   sync.Mutex
	idle [][]byte // guarded by mu, like size; the latest one is last
	size int      // bytes of idle
}

// get returns n bytes. Their content is undefined.
func (b *buffers) get(n int) []byte {
	b.lent.Add(int64(n))
	whole := (n + bufferGrain - 1) / bufferGrain * bufferGrain
	if n < bufferGrain {
		whole = max(blockSize, 1<<bits.Len(uint(n-1)))
	}
	if p := b.reuse(whole); p != nil {
		return p[:n]
	}
	b.shrink(2*b.limit - b.lent.Load())
	return mapBuffer(whole)[:n]
}

// mapBuffer returns new memory that begins on a page, unless it has to come from the heap.
func mapBuffer(size int) []byte {
	p, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil { // too many mappings, or no memory, and then the heap says so
		return make([]byte, size)
	}
	// Both only save time: without them the pages come one by one.
	if size >= hugePage {
		_ = unix.Madvise(p, unix.MADV_HUGEPAGE)
	}
	_ = unix.Madvise(p, unix.MADV_POPULATE_WRITE)
	return p
}

// reuse returns an idle buffer of that size or up to an eighth more, or nil if there is none.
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

// put takes back a buffer of get. The caller must not use it after that. If too many are idle, the oldest go: they have sizes that nobody
// asks for now.
func (b *buffers) put(p []byte) {
	lent := b.lent.Add(-int64(len(p)))
	b.mu.Lock()
	b.idle, b.size = append(b.idle, p[:cap(p)]), b.size+cap(p)
	b.mu.Unlock()
	b.shrink(min(b.limit, 2*b.limit-lent))
}

// drop frees the idle buffers.
func (b *buffers) drop() { b.shrink(0) }

// shrink frees idle buffers, the oldest first, until they have no more than so many bytes.
func (b *buffers) shrink(most int64) {
	var surplus [][]byte
	b.mu.Lock()
	for len(b.idle) > 0 && int64(b.size) > most {
		surplus = append(surplus, b.idle[0])
		b.idle, b.size = b.idle[1:], b.size-len(b.idle[0])
	}
	b.mu.Unlock()
	for _, p := range surplus {
		_ = unix.Munmap(p) // EINVAL: it is from the heap
	}
}
