package fusedev

import (
	"log/slog"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

const (
	// pageBytes is the space before the payload of a message, which makes the payload page-aligned.
	pageBytes = 4096

	smallPayload  = 4 << 10
	mediumPayload = 128 << 10
	largePayload  = MaxRequest

	// fewReplies is the number of buffers of one size that may be in use before a lowMemory pool
	// stops reusing them.
	fewReplies = 8
	// manyReplies is that number for any other pool.
	manyReplies = 64

	// ProbeBytes is the amount of memory that must be lockable for locking to count as available.
	// It exceeds the usual limit of an unprivileged process.
	ProbeBytes = 256 << 20
)

// replyStart returns the offset of a reply in its buffer. A reply that fits into a page is placed
// within one page. The kernel pins a page before it completes the request, so the daemon cannot die
// between two halves of such a reply. The payload of a larger reply is page-aligned.
func replyStart(payload int) int {
	if OutHeaderBytes+payload <= pageBytes {
		return 0
	}
	return pageBytes - OutHeaderBytes
}

// buffers is a pool of locked memory for replies, outside the Go heap. The memory is locked
// because, if a daemon is killed while the kernel copies from a page that is not resident, the
// request fails with EIO instead of waiting for the next daemon. A page is allocated on its first
// write, so a READ that waits for the store uses no memory. The pool is safe for concurrent use.
type buffers struct {
	log      *slog.Logger
	classes  [3]bufferClass // by size
	unlocked atomic.Bool
	warn     sync.Once
	// lowMemory is set if memory is scarce. While many buffers are in use, their READs are probably
	// waiting for the store, and each reused buffer would keep the pages of its previous reply
	// resident. The pool then hands out new buffers instead, at the cost of page faults, and a lowMemory
	// pool does so sooner. The field must be set before the first use.
	lowMemory bool
}

// bufferClass holds the free buffers of one size.
type bufferClass struct {
	size    int          // bytes
	maxFree int          // how many free buffers stay mapped
	inUse   atomic.Int32 // buffers in use

	mu   sync.Mutex
	free [][]byte // guarded by mu
}

func newBuffers(log *slog.Logger) *buffers {
	b := &buffers{log: log}
	for i, c := range [...]struct{ payload, keep int }{
		{smallPayload, 128}, {mediumPayload, 16}, {largePayload, 4},
	} {
		b.classes[i].size, b.classes[i].maxFree = pageBytes+c.payload, c.keep
	}
	if err := linux.ProbeLock(ProbeBytes); err != nil {
		b.unlocked.Store(true)
	}
	return b
}

// locked reports whether every buffer could be locked so far.
func (b *buffers) locked() bool { return !b.unlocked.Load() }

// get returns a buffer with space for one page followed by payload bytes. The buffer is not
// cleared.
func (b *buffers) get(payload int) []byte {
	size := pageBytes + payload
	for i := range b.classes {
		if c := &b.classes[i]; size <= c.size {
			p := c.take()
			if p == nil {
				p = b.make(c.size)
			}
			if len(p) == c.size {
				c.inUse.Add(1)
			}
			return p
		}
	}
	return make([]byte, size) // larger than any valid request of the kernel
}

func (c *bufferClass) take() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	last := len(c.free) - 1
	if last < 0 {
		return nil
	}
	p := c.free[last]
	c.free = c.free[:last]
	return p
}

func (b *buffers) make(size int) []byte {
	p, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		b.lockFailed(err)
		return make([]byte, size+1) // matches no class, so put leaves it to the garbage collector
	}
	b.lockWith(linux.LockOnFault, p)
	return p
}

// lock faults in p and locks it, unless locking has failed before.
func (b *buffers) lock(p []byte) { b.lockWith(unix.Mlock, p) }

// lockWith is like lock, with the given function.
func (b *buffers) lockWith(lock func([]byte) error, p []byte) {
	if !b.locked() {
		return
	}
	if err := lock(p); err != nil {
		b.lockFailed(err)
	}
}

func (b *buffers) lockFailed(err error) {
	b.unlocked.Store(true)
	b.warn.Do(func() {
		b.log.Warn("cannot lock the request buffers in memory; a daemon crash may fail a request that is in flight", "err", err)
	})
}

// put returns a buffer from get to the pool. The buffer must have its original length.
func (b *buffers) put(p []byte) {
	for i := range b.classes {
		c := &b.classes[i]
		if len(p) != c.size {
			continue
		}
		inUse := int(c.inUse.Add(-1))
		many := inUse >= max(manyReplies, c.maxFree) || (b.lowMemory && inUse >= fewReplies)
		if many || !c.put(p) {
			_ = unix.Munmap(p)
		}
		return
	}
}

func (c *bufferClass) put(p []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.free) >= c.maxFree {
		return false
	}
	c.free = append(c.free, p)
	return true
}

// close unmaps all free buffers.
func (b *buffers) close() {
	for i := range b.classes {
		for p := b.classes[i].take(); p != nil; p = b.classes[i].take() {
			_ = unix.Munmap(p)
		}
	}
}
