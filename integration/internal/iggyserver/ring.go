package iggyserver

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ring is the io_uring by which a shard reads, writes and syncs files.
//
// The kernel gives each thread that submits requests its own workers, 4 for each CPU, and files of
// a FUSE mount always need one. So all requests of a ring are submitted by one thread, as in the
// real server: then reads that hang keep writes from getting a worker.
type ring struct {
	requests chan *ringRequest
	workers  chan struct{} // if io_uring is unavailable, one slot for each worker that a ring would have
	fd       int
	submit   submissions
	complete completions

	mu      sync.Mutex // guards what follows
	last    uint64
	pending map[uint64]*ringRequest
}

// ringRequest is one request to the kernel. buf is in memory that the garbage collector does not
// move, because pending refers to it.
type ringRequest struct {
	opcode byte
	fd     int
	buf    []byte
	off    int64
	done   chan int32 // gets the kernel's result: a number of bytes, or a negative error
}

// Opcodes, entries and offsets of io_uring; see io_uring.h of Linux.
const (
	opFsync = 3
	opRead  = 22
	opWrite = 23

	ringEntries   = 1024
	entrySize     = 64
	resultSize    = 16
	entriesOffset = 0x10000000
	getEvents     = 1
)

// ringParams is the struct io_uring_params.
type ringParams struct {
	SubmitEntries, CompleteEntries, Flags, ThreadCPU, ThreadIdle, Features, WorkersOf uint32
	_                                                                                 [3]uint32
	Submit                                                                            struct {
		Head, Tail, Mask, Entries, Flags, Dropped, Array, _ uint32
		_                                                   uint64
	}
	Complete struct {
		Head, Tail, Mask, Entries, Overflow, Results, Flags, _ uint32
		_                                                      uint64
	}
}

// submissions is the queue to the kernel, completions the one back.
type submissions struct {
	tail    *uint32
	mask    uint32
	array   []byte // u32 each: the places in entries
	entries []byte
}

type completions struct {
	head, tail *uint32
	mask       uint32
	results    []byte
}

// newRing creates a ring, which is never closed. Its thread gets the name.
func newRing(name string) (*ring, error) {
	var p ringParams
	fd, _, errno := unix.Syscall(unix.SYS_IO_URING_SETUP, ringEntries, uintptr(unsafe.Pointer(&p)), 0)
	if errno == unix.EPERM || errno == unix.ENOSYS { // as in many containers
		return &ring{workers: make(chan struct{}, 4*runtime.NumCPU())}, nil
	}
	if errno != 0 {
		return nil, fmt.Errorf("io_uring_setup: %w", errno)
	}
	size := max(p.Submit.Array+4*p.SubmitEntries, p.Complete.Results+resultSize*p.CompleteEntries)
	mem, err := unix.Mmap(int(fd), 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_POPULATE)
	if err != nil {
		return nil, fmt.Errorf("map the queues of an io_uring: %w", err)
	}
	entries, err := unix.Mmap(int(fd), entriesOffset, int(entrySize*p.SubmitEntries), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_POPULATE)
	if err != nil {
		return nil, fmt.Errorf("map the entries of an io_uring: %w", err)
	}
	at := func(off uint32) *uint32 { return (*uint32)(unsafe.Pointer(&mem[off])) }
	r := &ring{
		requests: make(chan *ringRequest), fd: int(fd), pending: map[uint64]*ringRequest{},
		submit:   submissions{at(p.Submit.Tail), *at(p.Submit.Mask), mem[p.Submit.Array:], entries},
		complete: completions{at(p.Complete.Head), at(p.Complete.Tail), *at(p.Complete.Mask), mem[p.Complete.Results:]},
	}
	go r.send(name)
	go r.receive()
	return r, nil
}

// send submits requests, one after the other, on a thread of its own.
func (r *ring) send(name string) {
	runtime.LockOSThread()
	_ = os.WriteFile("/proc/thread-self/comm", []byte(name), 0)
	for q := range r.requests {
		r.mu.Lock()
		r.last++
		id := r.last
		r.pending[id] = q
		r.mu.Unlock()
		r.submit.put(id, q)
		for {
			_, _, errno := unix.Syscall6(unix.SYS_IO_URING_ENTER, uintptr(r.fd), 1, 0, 0, 0, 0)
			if errno == 0 {
				break
			}
			if errno != unix.EINTR && errno != unix.EAGAIN && errno != unix.EBUSY {
				panic(fmt.Errorf("io_uring_enter: %w", errno))
			}
		}
	}
}

// put writes a request into the queue. The queue is never full, because the kernel consumes each
// request immediately.
func (s *submissions) put(id uint64, q *ringRequest) {
	ne := binary.NativeEndian
	tail := atomic.LoadUint32(s.tail)
	place := tail & s.mask
	e := s.entries[place*entrySize:][:entrySize]
	clear(e)
	e[0] = q.opcode
	ne.PutUint32(e[4:], uint32(q.fd))
	ne.PutUint64(e[8:], uint64(q.off))
	if len(q.buf) > 0 {
		ne.PutUint64(e[16:], uint64(uintptr(unsafe.Pointer(&q.buf[0]))))
		ne.PutUint32(e[24:], uint32(len(q.buf)))
	}
	ne.PutUint64(e[32:], id)
	ne.PutUint32(s.array[4*place:], place)
	atomic.StoreUint32(s.tail, tail+1)
}

// receive passes each result to the waiting caller.
func (r *ring) receive() {
	c := r.complete
	ne := binary.NativeEndian
	for {
		_, _, errno := unix.Syscall6(unix.SYS_IO_URING_ENTER, uintptr(r.fd), 0, 1, getEvents, 0, 0)
		if errno != 0 && errno != unix.EINTR {
			panic(fmt.Errorf("io_uring_enter: %w", errno))
		}
		head := atomic.LoadUint32(c.head)
		for ; head != atomic.LoadUint32(c.tail); head++ {
			result := c.results[(head&c.mask)*resultSize:]
			id := ne.Uint64(result)
			r.mu.Lock()
			q := r.pending[id]
			delete(r.pending, id)
			r.mu.Unlock()
			q.done <- int32(ne.Uint32(result[8:]))
		}
		atomic.StoreUint32(c.head, head)
	}
}

// do makes one request and waits for its result.
func (r *ring) do(opcode byte, f *os.File, buf []byte, off int64) (n int, err error) {
	if r.workers != nil {
		r.workers <- struct{}{}
		defer func() { <-r.workers }()
		return call(opcode, int(f.Fd()), buf, off)
	}
	q := &ringRequest{opcode, int(f.Fd()), buf, off, make(chan int32, 1)}
	r.requests <- q
	result := int(<-q.done)
	if result < 0 {
		return 0, &os.PathError{Op: "io_uring", Path: f.Name(), Err: unix.Errno(-result)}
	}
	return result, nil
}

// call makes a request by its system call.
func call(opcode byte, fd int, buf []byte, off int64) (n int, err error) {
	switch opcode {
	case opRead:
		return unix.Pread(fd, buf, off)
	case opWrite:
		return unix.Pwrite(fd, buf, off)
	}
	return 0, unix.Fsync(fd)
}

// all repeats a request until buf is done.
func (r *ring) all(opcode byte, f *os.File, buf []byte, off int64) error {
	for len(buf) > 0 {
		n, err := r.do(opcode, f, buf, off)
		if errors.Is(err, unix.EINTR) || errors.Is(err, unix.EAGAIN) {
			continue
		}
		if err != nil {
			return err
		}
		if n == 0 {
			return io.ErrUnexpectedEOF
		}
		buf = buf[n:]
		off += int64(n)
	}
	return nil
}

func (r *ring) read(f *os.File, buf []byte, off int64) error  { return r.all(opRead, f, buf, off) }
func (r *ring) write(f *os.File, buf []byte, off int64) error { return r.all(opWrite, f, buf, off) }

func (r *ring) sync(f *os.File) error {
	_, err := r.do(opFsync, f, nil, 0)
	return err
}
