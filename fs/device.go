package fs

import (
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/session"
)

const (
	minReaders = 2
	maxReaders = 16

	// maxForgets is how many FORGETs are carried out at once. The kernel sends any number, and the last one of a removed segment frees its blocks,
	// which may take a second.
	maxForgets = 256
)

// A device reads requests from /dev/fuse, has go-fuse's protocol server answer them, and writes the replies. The goroutine that has read a
// request also answers it. If no goroutine is left that reads, it starts one first. A broker starts no faster with a single reader,
// with one that polls instead of sleeping, or with a real-time priority.
//
// The loop is not go-fuse's, because the next daemon needs the bytes of the INIT and of its reply, and the requests that were read and not answered:
// see unanswered.go.
type device struct {
	fd       int
	protocol *fuse.ProtocolServer
	log      *slog.Logger
	requests *session.Requests
	buffers  *buffers      // for replies
	work     sync.Pool     // of *exchange
	readers  int           // how many goroutines may wait for a request, minus 1
	onEnd    func()        // called once, when no request can come any more
	broken   chan struct{} // closed when requests can no longer be read although the mount lives
	// hasSuccessor means that another process takes the mount over if this device breaks.
	hasSuccessor bool
	// saturated reports whether the next request is to wait for a goroutine that answers one now. It is called with mu held.
	saturated func() bool

	silent atomic.Bool // nothing is written to the kernel any more

	receive                 func(fd int, p []byte) (int, error) // read(2), but for tests that end a device while the mount lives
	beforeReply, afterReply func(operation uint32)              // set by tests: called before a reply is written, and before the slot is freed then

	repeated sync.Map // numbers of the requests that an earlier daemon had read, while this one answers them
	last     crashReport
	refused  map[refusedRead]bool // not changed while requests are read

	mu       sync.Mutex
	hasEnded bool  // guarded by mu: no request is read any more
	idle     int   // guarded by mu: goroutines that wait for a request
	forgets  int   // guarded by mu: goroutines that carry out a FORGET
	running  int   // guarded by mu: all goroutines that read or answer requests
	err      error // guarded by mu: why it ended; nil if the mount is gone

	ended chan struct{} // closed when no goroutine runs any more, and none will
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

// loop answers requests until enough other goroutines wait for one, or the device ends.
func (d *device) loop() {
	defer d.loopEnded()
	for forgets := false; d.mayRead(forgets); {
		slot := d.requests.Take()
		n, err := d.read(slot.Room())
		if err == nil && (n < inHeaderBytes || len(slot.Request()) != n) {
			err = fmt.Errorf("invalid FUSE request of %d bytes", n)
		}
		if err != nil {
			d.requests.Free(slot)
			d.readFailed(err)
			return
		}
		slot = d.requests.Shrink(slot) // so that a handler that waits does not keep the large slot
		request := message(slot.Request())
		forgets = request.forgets()
		d.requestRead(forgets)
		if request.opcode() == opInterrupt && d.repeats(request) {
			d.requests.Free(slot)
			continue
		}
		if d.refuses(request) {
			d.refuse(request)
			d.requests.Free(slot)
			continue
		}
		d.answer(slot, request)
	}
}

// read waits for a request.
func (d *device) read(p []byte) (int, error) {
	for {
		n, err := d.receive(d.fd, p)
		if err != unix.EINTR && err != unix.ENOENT { // a signal; a request whose caller was killed
			return n, err
		}
	}
}

// answer answers the request in a slot and frees the slot. request is its bytes, in one piece or with the header apart.
func (d *device) answer(slot session.RequestSlot, request ...[]byte) {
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

// reply writes the reply to a request. n is its size, 0 if there is none.
func (d *device) reply(request message, reply []byte, n int, status fuse.Status) {
	if n == 0 && !status.Ok() {
		n = failure(reply, status)
	}
	if d.beforeReply != nil {
		d.beforeReply(request.opcode())
	}
	if n == 0 || d.silent.Load() {
		return
	}
	setUnique(reply, request.unique()) // go-fuse was given another number if the request is repeated
	if err := d.write(reply[:n]); err != nil {
		d.log.Error("the kernel rejected a FUSE reply", "operation", request.opcode(), "unique", request.unique(), "bytes", n, "err", err)
	}
}

// write writes a reply. It is no error if nobody waits for it any more: the caller was killed, or the mount is gone.
func (d *device) write(reply []byte) error {
	err := retry(func() error {
		_, err := unix.Write(d.fd, reply)
		return err
	})
	if err == unix.ENOENT || err == unix.ENODEV {
		return nil
	}
	return err
}
