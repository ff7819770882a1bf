package fs

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// pageBytes is the space before the payload of a message, so that the payload begins on a page.
	pageBytes = 4096

	smallPayload  = 4 << 10
	middlePayload = 128 << 10
	largePayload  = maxRequest

	// fewReplies is how many buffers of one size may be in use before a frugal pool keeps none of them.
	fewReplies = 8

	// probeBytes must be lockable, or memory counts as not lockable. It is more than the usual limit of a process without the privilege.
	probeBytes = 256 << 20
)

// replyStart returns where a reply begins in a buffer. One that fits into a page is on one: the kernel takes hold of a page before it ends the request,
// so a death of the daemon cannot come between two halves. The payload of a larger one begins on a page.
func replyStart(payload int) int {
	if outHeaderBytes+payload <= pageBytes {
		return 0
	}
	return pageBytes - outHeaderBytes
}

// buffers is a pool of memory for replies, outside of Go's heap and locked. If a daemon is killed while the kernel copies from a page that is not in
// memory, the request fails with EIO instead of waiting for the next daemon. A page takes memory when something is first written into it, so a READ that
// waits for the store takes none. All methods may be called in parallel.
type buffers struct {
	log      *slog.Logger
	classes  [3]bufferClass // by size
	unlocked atomic.Bool
	warn     sync.Once
	// frugal means that memory is scarce. While many buffers are in use, their READs probably wait for the store, and each would hold the pages of the
	// reply before it. A frugal pool gives them new buffers, which costs page faults. Set before the first use.
	frugal bool
}

// bufferClass holds the free buffers of one size.
type bufferClass struct {
	size int          // bytes
	keep int          // how many free buffers stay mapped
	lent atomic.Int32 // buffers in use

	mu   sync.Mutex
	free [][]byte // guarded by mu
}

func newBuffers(log *slog.Logger) *buffers {
	b := &buffers{log: log}
	for i, c := range [...]struct{ payload, keep int }{
		{smallPayload, 128}, {middlePayload, 16}, {largePayload, 4},
	} {
		b.classes[i].size, b.classes[i].keep = pageBytes+c.payload, c.keep
	}
	if err := probeLock(); err != nil {
		b.unlocked.Store(true)
	}
	return b
}

// probeLock fails if this process may not lock probeBytes of memory. It uses none.
func probeLock() error {
	p, err := unix.Mmap(-1, 0, probeBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Munmap(p) }()
	return mlock2(p, unix.MLOCK_ONFAULT)
}

// locked reports whether every buffer could be locked so far.
func (b *buffers) locked() bool { return !b.unlocked.Load() }

// get returns a buffer for a page and payload bytes behind it. Its content is
// whatever the last user left.
func (b *buffers) get(payload int) []byte {
	size := pageBytes + payload
	for i := range b.classes {
		if c := &b.classes[i]; size <= c.size {
			p := c.take()
			if p == nil {
				p = b.make(c.size)
			}
			if len(p) == c.size {
				c.lent.Add(1)
			}
			return p
		}
	}
	return make([]byte, size) // more than the kernel may ask for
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
		b.refused(err)
		return make([]byte, size+1) // has the size of no class, so put leaves it to the garbage collector
	}
	// Without a policy, the balancing between NUMA nodes makes locked pages inaccessible for moments. Memory that is shared is left alone. An error
	// means that there is only one node, or that a container may not set policies.
	_, _, _ = unix.Syscall6(unix.SYS_MBIND, uintptr(unsafe.Pointer(&p[0])), uintptr(size), mpolLocal, 0, 0, 0)
	b.lockAs(p, unix.MLOCK_ONFAULT)
	return p
}

// mpolLocal is MPOL_LOCAL of mbind(2): memory comes from the node of the processor that uses it first.
const mpolLocal = 4

// lock brings memory in and locks it, unless that has failed before.
func (b *buffers) lock(p []byte) { b.lockAs(p, 0) }

// lockAs is lock with flags of mlock2(2).
func (b *buffers) lockAs(p []byte, flags int) {
	if !b.locked() {
		return
	}
	if err := mlock2(p, flags); err != nil {
		b.refused(err)
	}
}

func mlock2(p []byte, flags int) error {
	_, _, errno := unix.Syscall(unix.SYS_MLOCK2, uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)), uintptr(flags))
	if errno != 0 {
		return errno
	}
	return nil
}

func (b *buffers) refused(err error) {
	b.unlocked.Store(true)
	b.warn.Do(func() {
		b.log.Warn("cannot lock the request buffers in memory; a daemon crash may fail a request that is in flight", "err", err)
	})
}

// put returns a buffer of get, at its full length, to the pool.
func (b *buffers) put(p []byte) {
	for i := range b.classes {
		c := &b.classes[i]
		if len(p) != c.size {
			continue
		}
		if many := c.lent.Add(-1) >= fewReplies; many && b.frugal || !c.give(p) {
			_ = unix.Munmap(p)
		}
		return
	}
}

func (c *bufferClass) give(p []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.free) >= c.keep {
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
