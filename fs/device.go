package fs

import (
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/linux"
)

const (
	minReaders = 2
	maxReaders = 16

	// maxForgets is the number of FORGET requests that may run concurrently. The kernel sends any
	// number of them, and the last FORGET of a removed segment frees the segment's blocks, which
	// can take a second.
	maxForgets = 256
)

// A device reads requests from /dev/fuse, passes them to go-fuse's protocol server, and writes the
// replies. The goroutine that reads a request also handles it, after starting another reader if
// none is left. A single reader, a polling reader and a real-time priority all failed to make a
// broker's startup faster.
//
// tierfs does not use go-fuse's loop, because the next daemon needs the raw INIT request and its
// reply, and the requests that were read but not answered: see unanswered.go.
type device struct {
	fd       int
	protocol *fuse.ProtocolServer
	log      *slog.Logger
	requests *session.Requests
	buffers  *buffers // for replies
	loans    loans
	work     sync.Pool     // of *exchange
	readers  int           // maximum number of idle goroutines, minus 1
	onEnd    func()        // called once, when no more requests can arrive
	broken   chan struct{} // closed if reading fails while the mount still exists
	// saturated reports whether the next request must wait until a busy goroutine has finished its
	// request. It is called with mu held.
	saturated func() bool

	silent atomic.Bool // set once nothing may be written to the kernel

	// receive is read(2), except in tests that stop a device while the mount still exists.
	receive func(fd int, p []byte) (int, error)
	// beforeReply and afterReply are test hooks. beforeReply is called before a reply is written,
	// and afterReply between the reply and the release of its slot.
	beforeReply, afterReply func(operation uint32)

	replaying sync.Map // ids of the requests that are being replayed
	lastCrash crashReport
	refused   map[refusedRead]bool // read-only while requests are being read

	mu       sync.Mutex
	hasEnded bool  // guarded by mu; no more requests are read
	idle     int   // guarded by mu; goroutines that wait for a request
	forgets  int   // guarded by mu; goroutines that handle a FORGET
	running  int   // guarded by mu; all goroutines that read or handle requests
	err      error // guarded by mu; why the device ended, or nil after an unmount

	ended chan struct{} // closed when the last goroutine has exited
}

// exchange holds the arguments of go-fuse's HandleRequest.
type exchange struct {
	in  [2][]byte
	out [1][]byte
}

func newDevice(fd int, protocol *fuse.ProtocolServer, log *slog.Logger, gone func()) *device {
	return &device{
		fd:        fd,
		protocol:  protocol,
		log:       log,
		buffers:   newBuffers(log),
		loans:     loans{locked: linux.LocksWithoutLimit()},
		work:      sync.Pool{New: func() any { return new(exchange) }},
		readers:   min(max(runtime.GOMAXPROCS(0), minReaders), maxReaders),
		onEnd:     gone,
		receive:   unix.Read,
		saturated: func() bool { return false },
		ended:     make(chan struct{}),
		broken:    make(chan struct{}),
		refused:   map[refusedRead]bool{},
	}
}

// loop handles requests until enough other goroutines are idle or the device ends.
func (d *device) loop() {
	defer d.loopEnded()
	for forgets := false; d.mayRead(forgets); {
		slot := d.requests.Take()
		n, err := d.read(slot.Buffer())
		if err == nil && (n < inHeaderBytes || len(slot.Request()) != n) {
			err = fmt.Errorf("invalid FUSE request of %d bytes", n)
		}
		if err != nil {
			d.requests.Free(slot)
			d.readFailed(err)
			return
		}
		slot = d.requests.Shrink(slot) // a blocked handler must not occupy a large slot
		request := message(slot.Request())
		forgets = request.isForget()
		d.requestRead(forgets)
		if request.opcode() == opInterrupt && d.isReplaying(request) {
			d.requests.Free(slot)
			continue
		}
		if d.refuses(request) {
			d.refuse(request)
			d.requests.Free(slot)
			continue
		}
		d.handleRequest(slot, request)
	}
}

// read waits for a request.
func (d *device) read(p []byte) (int, error) {
	for {
		n, err := d.receive(d.fd, p)
		if err != unix.EINTR && err != unix.ENOENT { // a signal, or the request's caller was killed
			return n, err
		}
	}
}

// handleRequest handles the request in a slot, replies, and frees the slot. request contains the
// request's bytes, either in one slice or split into header and body.
func (d *device) handleRequest(slot session.RequestSlot, request ...[]byte) {
	x := d.work.Get().(*exchange)
	in := x.in[:copy(x.in[:], request)]
	payload := message(slot.Request()).payload()
	out := d.buffers.get(payload)
	x.out[0] = out[replyStart(payload):]
	n, status := d.protocol.HandleRequest(in, x.out[:])
	d.reply(slot.Request(), x.out[0], n, status)
	d.buffers.put(out)
	clear(x.in[:])
	x.out[0] = nil
	d.work.Put(x)
	if d.afterReply != nil {
		d.afterReply(message(slot.Request()).opcode())
	}
	if !d.silent.Load() {
		d.requests.Free(slot)
	}
}

// reply writes the reply to a request. n is the reply's size, or 0 if there is no reply.
func (d *device) reply(request message, reply []byte, n int, status fuse.Status) {
	if n == 0 && !status.Ok() {
		n = errorReply(reply, status)
	}
	if d.beforeReply != nil {
		d.beforeReply(request.opcode())
	}
	loan := d.loans.take(request)
	if loan != nil {
		defer loan.Release()
	}
	if n == 0 || d.silent.Load() {
		return
	}
	setUnique(reply, request.unique()) // go-fuse sees a different id for a replayed request
	var borrowed []byte
	if loan != nil {
		borrowed = loan.Data[:n-outHeaderBytes]
	}
	if err := d.write(reply[:n-len(borrowed)], borrowed); err != nil {
		d.log.Error("the kernel rejected a FUSE reply", "operation", request.opcode(), "unique", request.unique(), "bytes", n, "err", err)
	}
}

// write writes a reply, which continues in rest. It is not an error if the kernel no longer waits for
// the reply, because the caller was killed or the file system was unmounted.
func (d *device) write(reply, rest []byte) error {
	err := linux.Retry(func() (err error) {
		if len(rest) == 0 {
			_, err = unix.Write(d.fd, reply)
		} else {
			_, err = unix.Writev(d.fd, [][]byte{reply, rest})
		}
		return err
	})
	if err == unix.ENOENT || err == unix.ENODEV {
		return nil
	}
	return err
}
