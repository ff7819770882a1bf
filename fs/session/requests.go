package session

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The request buffers are a memfd that the daemon maps shared. It has one page with the numbers of
// small and large slots that were ever in use, then the small slots, and then the large slots.
//
// The first word of a request is its length, so a slot contains a request if that word is not 0.
const (
	usedSmallAt = 0 // u64
	usedLargeAt = 8 // u64

	// SmallRequest is the size in bytes up to which a request is moved out of the large slot into
	// which it was read.
	SmallRequest = 1024
	smallSlots   = 32 << 10

	largeSlots = 2048

	// keptLarge is the number of free large slots that keep their memory permanently. Other free
	// slots lose it after trimAfter without use; see trim.go.
	keptLarge = 6
)

// slotLayout is the page size to which the request buffers are aligned. The size of the memfd shows which
// layout it has. Large slots must not share a page, because their memory is locked and freed one by one.
type slotLayout int

// fixedLayout is the layout that versions up to 0.3.0 use with any page size.
const fixedLayout slotLayout = 4096

// largeStart returns where a request begins in a large slot, so that the data of a WRITE, which follows
// 80 bytes of headers, is page-aligned.
func (l slotLayout) largeStart() int { return int(l) - 80 }

// largeSize returns the size of a large slot. One spare page follows the 1 MiB of data.
func (l slotLayout) largeSize() int { return 1<<20 + 2*int(l) }

func (l slotLayout) smallAt(i uint32) int { return int(l) + int(i)*SmallRequest }

func (l slotLayout) largeAt(i uint32) int { return l.smallAt(smallSlots) + int(i)*l.largeSize() }

func (l slotLayout) size() int { return l.largeAt(largeSlots) }

// Requests contains the requests that a daemon has read from the kernel and not yet replied to.
// Like [Table], it outlives the daemon. The next daemon finds these requests, and asks the kernel
// which of them are still pending.
//
// A daemon may be killed at any moment:
//
//   - A signal cannot interrupt the kernel while it writes a request into a slot, because the slot
//     is locked in memory. Each daemon locks its own mapping. Memory compaction can briefly undo
//     the lock; see packaging/sysctl.
//   - A small request is copied before its large slot is freed. [Requests.Inherited] returns it only
//     once.
//   - A slot is freed after the reply. A completed request may therefore still be present, and must
//     not be executed again.
//
// All methods are safe for concurrent use. No memory is allocated for a slot that was never used.
type Requests struct {
	mem      []byte
	fd       int
	lock     func(mem []byte) // locks memory, as far as the limits allow
	layout   slotLayout
	pageSize int

	mu        sync.Mutex
	someFree  sync.Cond     // signaled for Take when a large slot becomes free
	small     []uint32      // guarded by mu: free small slots that were in use
	large     []uint32      // guarded by mu: free large slots that were in use and are not locked
	ready     []uint32      // guarded by mu: free large slots that are locked
	trimming  trimming      // guarded by mu
	remaining []RequestSlot // the result of Inherited
}

// A RequestSlot is the buffer for one request.
type RequestSlot struct {
	buf       []byte
	index     uint32
	small     bool
	inherited bool // filled by the previous daemon, so not locked by this daemon
}

// Buffer returns the slot's whole buffer.
func (s RequestSlot) Buffer() []byte { return s.buf }

// Request returns the request. It is empty if the slot is free.
func (s RequestSlot) Request() []byte {
	return s.buf[:min(int(atomic.LoadUint32(s.length())), len(s.buf))]
}

func (s RequestSlot) length() *uint32 { return (*uint32)(unsafe.Pointer(&s.buf[0])) }

// NewRequests creates empty request buffers. It calls lock to lock the memory of each large slot.
func NewRequests(lock func(mem []byte)) (*Requests, error) {
	return createRequests(slotLayout(os.Getpagesize()), lock)
}

func createRequests(layout slotLayout, lock func(mem []byte)) (*Requests, error) {
	fd, err := unix.MemfdCreate("tierfs-requests", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err == nil {
		err = errors.Join(unix.Ftruncate(fd, int64(layout.size())), seal(fd))
		if err != nil {
			_ = unix.Close(fd)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("create the request buffers: %w", err)
	}
	return mapRequests(fd, layout, lock)
}

// OpenRequests maps the request buffers of the previous daemon, all of whose threads must have
// exited. The caller keeps ownership of the descriptor.
func OpenRequests(fd int, lock func(mem []byte)) (*Requests, error) {
	own, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return nil, fmt.Errorf("inherit the request buffers: %w", err)
	}
	var st unix.Stat_t
	seals, err := unix.FcntlInt(uintptr(own), unix.F_GET_SEALS, 0)
	if err == nil {
		err = unix.Fstat(own, &st)
	}
	layout := slotLayout(os.Getpagesize())
	if st.Size == int64(fixedLayout.size()) {
		layout = fixedLayout
	}
	if err != nil || seals&unix.F_SEAL_SHRINK == 0 || st.Size != int64(layout.size()) {
		return nil, errors.Join(damaged("the request buffers have %d bytes and the seals %#x (%v)", st.Size, seals, err), unix.Close(own))
	}
	r, err := mapRequests(own, layout, lock)
	if err != nil {
		return nil, err
	}
	if err := r.findInherited(); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

func mapRequests(fd int, layout slotLayout, lock func(mem []byte)) (*Requests, error) {
	mem, err := unix.Mmap(fd, 0, layout.size(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("map the request buffers: %w", err), unix.Close(fd))
	}
	r := &Requests{mem: mem, fd: fd, lock: lock, layout: layout, pageSize: os.Getpagesize(), trimming: trimming{after: trimAfter}}
	r.someFree.L = &r.mu
	return r, nil
}

// findInherited separates the previously used slots into slots with a request and free slots.
func (r *Requests) findInherited() error {
	small, large := *r.used(usedSmallAt), *r.used(usedLargeAt)
	if small > smallSlots || large > largeSlots {
		return damaged("%d small and %d large request slots in use", small, large)
	}
	known := map[uint64]bool{}
	keep := func(s RequestSlot) bool {
		if len(s.Request()) == 0 {
			return false
		}
		unique := *(*uint64)(unsafe.Pointer(&s.buf[8]))
		if known[unique] { // the daemon died before it freed the large slot
			atomic.StoreUint32(s.length(), 0)
			return false
		}
		known[unique] = true
		s.inherited = true
		r.remaining = append(r.remaining, s)
		return true
	}
	for i := range uint32(small) {
		if !keep(r.smallSlot(i)) {
			r.small = append(r.small, i)
		}
	}
	for i := range uint32(large) {
		if !keep(r.largeSlot(i)) {
			r.freeMemory(i)
		}
	}
	slices.Reverse(r.large) // use the lowest slots first
	return nil
}

// freeMemory frees an unlocked large slot and releases its memory. The slot gets new memory when it
// is next locked. This is necessary for a slot of the previous daemon: a page that an exiting
// process unlocks can count as unlocked for a while, even if another process has locked it. The
// caller must hold r.mu or have exclusive access.
func (r *Requests) freeMemory(i uint32) {
	_ = unix.Madvise(r.ownPages(i), unix.MADV_REMOVE) // after an error the memory only stays in use
	r.large = append(r.large, i)
}

// Inherited returns the requests that the previous daemon had read and may not have replied to. The
// caller must free their slots.
func (r *Requests) Inherited() []RequestSlot { return r.remaining }

// Take returns a free slot for a request of any size. It blocks until a slot is free.
func (r *Requests) Take() RequestSlot {
	r.mu.Lock()
	defer r.mu.Unlock()
	for {
		if i, ok := pop(&r.ready); ok {
			r.trimming.unneeded = min(r.trimming.unneeded, len(r.ready))
			return r.largeSlot(i)
		}
		if i, ok := r.free(&r.large, usedLargeAt, largeSlots); ok {
			r.lock(r.largeMemory(i))
			return r.largeSlot(i)
		}
		r.someFree.Wait()
	}
}

// Shrink moves a request into a small slot, if the request fits and a small slot is free.
func (r *Requests) Shrink(s RequestSlot) RequestSlot {
	request := s.Request()
	if s.small || len(request) > SmallRequest {
		return s
	}
	r.mu.Lock()
	i, ok := r.free(&r.small, usedSmallAt, smallSlots)
	r.mu.Unlock()
	if !ok {
		return s
	}
	to := r.smallSlot(i)
	copy(to.buf[4:], request[4:])
	atomic.StoreUint32(to.length(), uint32(len(request)))
	r.Free(s)
	return to
}

// Free empties a slot whose request has been replied to or needs no reply.
func (r *Requests) Free(s RequestSlot) {
	atomic.StoreUint32(s.length(), 0)
	r.mu.Lock()
	defer r.mu.Unlock()
	if s.small {
		r.small = append(r.small, s.index)
		return
	}
	if s.inherited {
		r.freeMemory(s.index)
	} else {
		r.ready = append(r.ready, s.index)
		r.trimLater()
	}
	r.someFree.Signal()
}

// free returns a free slot from list, or else the first slot that was never used, if there is one.
// r.mu must be held.
func (r *Requests) free(list *[]uint32, usedAt int, capacity uint64) (uint32, bool) {
	if i, ok := pop(list); ok {
		return i, true
	}
	used := r.used(usedAt)
	if *used == capacity {
		return 0, false
	}
	return uint32(atomic.AddUint64(used, 1) - 1), true
}

func pop(list *[]uint32) (uint32, bool) {
	last := len(*list) - 1
	if last < 0 {
		return 0, false
	}
	i := (*list)[last]
	*list = (*list)[:last]
	return i, true
}

func (r *Requests) used(at int) *uint64 { return (*uint64)(unsafe.Pointer(&r.mem[at])) }

func (r *Requests) smallSlot(i uint32) RequestSlot {
	at := r.layout.smallAt(i)
	return RequestSlot{buf: r.mem[at : at+SmallRequest : at+SmallRequest], index: i, small: true}
}

func (r *Requests) largeSlot(i uint32) RequestSlot {
	return RequestSlot{buf: r.largeMemory(i)[r.layout.largeStart():], index: i}
}

func (r *Requests) largeMemory(i uint32) []byte {
	end := r.layout.largeAt(i + 1)
	return r.mem[r.layout.largeAt(i):end:end]
}

// ownPages returns the pages of a large slot that it shares with no other slot. These are all of its
// pages, unless the buffers were inherited with fixedLayout on a machine with larger pages.
func (r *Requests) ownPages(i uint32) []byte {
	first := (r.layout.largeAt(i) + r.pageSize - 1) / r.pageSize
	end := r.layout.largeAt(i+1) / r.pageSize
	return r.mem[first*r.pageSize : end*r.pageSize]
}

// FD returns the descriptor for the supervisor. Close closes it.
func (r *Requests) FD() int { return r.fd }

// Close unmaps the memory in this process. No other method may be called during or after Close.
func (r *Requests) Close() error {
	r.endTrimming()
	return errors.Join(unix.Munmap(r.mem), unix.Close(r.fd))
}
