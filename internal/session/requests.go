package session

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The memory for requests is a memfd that the daemon maps shared: one page with the two numbers of slots that were ever in use, then the small
// slots, then the large ones.
//
// The first word of a request is its length, so a slot holds a request if that word is not 0.
const (
	usedSmallAt = 0 // u64
	usedLargeAt = 8 // u64

	// SmallRequest is the size in bytes up to which a request moves out of the large slot into which it was read.
	SmallRequest = 1024
	smallSlots   = 32 << 10

	// A request begins so far into a large slot that the data of a WRITE, behind headers of 80 bytes, begins on a page. Behind 1 MiB of data a
	// page is free.
	largeStart = pageSize - 80
	largeSize  = 1<<20 + 2*pageSize
	largeSlots = 2048

	smallAt      = pageSize
	largeAt      = smallAt + smallSlots*SmallRequest
	requestsSize = largeAt + largeSlots*largeSize

	pageSize = 4096

	// keptLarge is how many free large slots keep their memory for good. The others lose it when they were not needed for trimAfter: see trim.go.
	keptLarge = 6
)

// Requests is memory for the requests that a daemon has read from the kernel and not answered. It outlives the daemon, as [Table] does. The next
// daemon finds these requests there, and asks the kernel for which of them it still waits.
//
// A daemon may be killed at any moment:
//
//   - While the kernel writes a request into a slot, it does not stop for a signal, because the slot is locked in memory. Each daemon locks its own
//     mapping. Memory compaction can undo that for a moment: see packaging/sysctl.
//   - A small request is copied before its large slot is freed. [Requests.Left] returns it once.
//   - A slot is freed after the answer. So what was answered may still be there, and must not be carried out again.
//
// All methods may be called in parallel. Nothing is allocated for a slot that was never used.
type Requests struct {
	mem  []byte
	fd   int
	lock func(mem []byte) // locks memory, as far as that is allowed

	mu        sync.Mutex
	someFree  sync.Cond     // signalled when a large slot becomes free, for those that wait in Take
	small     []uint32      // guarded by mu: free small slots that were in use
	large     []uint32      // guarded by mu: free large slots that were in use and are not locked
	ready     []uint32      // guarded by mu: free large slots that are locked
	trimming  trimming      // guarded by mu
	remaining []RequestSlot // what Left returns
}

// A RequestSlot is room for one request.
type RequestSlot struct {
	room      []byte
	index     uint32
	small     bool
	inherited bool // the last daemon has filled it, so this one has not locked it
}

// Room returns where the request is to be, or is.
func (s RequestSlot) Room() []byte { return s.room }

// Request returns the request. It is empty if the slot is free.
func (s RequestSlot) Request() []byte {
	return s.room[:min(int(atomic.LoadUint32(s.length())), len(s.room))]
}

func (s RequestSlot) length() *uint32 { return (*uint32)(unsafe.Pointer(&s.room[0])) }

// NewRequests makes memory for requests. lock locks memory; it is called for each large slot.
func NewRequests(lock func(mem []byte)) (*Requests, error) {
	fd, err := unix.MemfdCreate("tierfs-requests", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err == nil {
		err = errors.Join(unix.Ftruncate(fd, requestsSize), seal(fd))
		if err != nil {
			_ = unix.Close(fd)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("create the request buffers: %w", err)
	}
	return mapRequests(fd, lock)
}

// OpenRequests maps the memory of the last daemon, no thread of which may run any more. The descriptor stays the caller's.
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
	if err != nil || seals&unix.F_SEAL_SHRINK == 0 || st.Size != requestsSize {
		return nil, errors.Join(damaged("the request buffers have %d bytes and the seals %#x (%v)", st.Size, seals, err), unix.Close(own))
	}
	r, err := mapRequests(own, lock)
	if err != nil {
		return nil, err
	}
	if err := r.findLeft(); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

func mapRequests(fd int, lock func(mem []byte)) (*Requests, error) {
	mem, err := unix.Mmap(fd, 0, requestsSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("map the request buffers: %w", err), unix.Close(fd))
	}
	r := &Requests{mem: mem, fd: fd, lock: lock, trimming: trimming{after: trimAfter}}
	r.someFree.L = &r.mu
	return r, nil
}

// findLeft sorts the slots that were in use into those with a request and free ones.
func (r *Requests) findLeft() error {
	small, large := *r.used(usedSmallAt), *r.used(usedLargeAt)
	if small > smallSlots || large > largeSlots {
		return damaged("%d small and %d large request slots in use", small, large)
	}
	known := map[uint64]bool{}
	keep := func(s RequestSlot) bool {
		if len(s.Request()) == 0 {
			return false
		}
		unique := *(*uint64)(unsafe.Pointer(&s.room[8]))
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
	slices.Reverse(r.large) // the first ones are used first
	return nil
}

// freeMemory makes a large slot that is not locked a free one without memory. It gets new memory when it is locked. A slot of the last daemon needs that:
// a page that the last daemon had locked, and unlocks while it ends, may count as unlocked for a while, whoever else has locked it. The caller holds mu, or
// is the only one.
func (r *Requests) freeMemory(i uint32) {
	_ = unix.Madvise(r.largeMemory(i), unix.MADV_REMOVE) // an error means that the memory stays in use
	r.large = append(r.large, i)
}

// Left returns the requests that the last daemon had read, and perhaps not answered. The caller frees their slots.
func (r *Requests) Left() []RequestSlot { return r.remaining }

// Take returns a free slot for a request of any size. It waits if there is none.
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

// Shrink moves a request into a small slot, if it fits one and there is one.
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
	copy(to.room[4:], request[4:])
	atomic.StoreUint32(to.length(), uint32(len(request)))
	r.Free(s)
	return to
}

// Free removes the request from a slot, which was answered or is not to be.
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

// free returns a free slot: one of list, or the first that was never used, if there is one. The caller holds mu.
func (r *Requests) free(list *[]uint32, usedAt int, room uint64) (uint32, bool) {
	if i, ok := pop(list); ok {
		return i, true
	}
	used := r.used(usedAt)
	if *used == room {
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
	at := smallAt + int(i)*SmallRequest
	return RequestSlot{room: r.mem[at : at+SmallRequest : at+SmallRequest], index: i, small: true}
}

func (r *Requests) largeSlot(i uint32) RequestSlot {
	return RequestSlot{room: r.largeMemory(i)[largeStart:], index: i}
}

func (r *Requests) largeMemory(i uint32) []byte {
	at := largeAt + int(i)*largeSize
	return r.mem[at : at+largeSize : at+largeSize]
}

// FD returns the descriptor, for a holder. Close closes it.
func (r *Requests) FD() int { return r.fd }

// Close unmaps the memory in this process. No other method may run then, or be called afterwards.
func (r *Requests) Close() error {
	r.endTrimming()
	return errors.Join(unix.Munmap(r.mem), unix.Close(r.fd))
}
