package fs

import (
	"context"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/linux"
)

// killPoll is how often an interrupted request checks whether its caller is being killed. Polling
// is needed because the kernel reports only the first signal, which need not be fatal.
const killPoll = 250 * time.Millisecond

// directKillPoll is the same for direct requests. Hundreds of them can wait at once, and at killPoll their
// checks took a third of the daemon's CPU time.
const directKillPoll = 2 * time.Second

// A request is the context of a FUSE request. It is canceled when the mount ends, when its timeout
// expires, or when the calling thread is being killed. Other signals cancel it only if it is
// interruptible.
//
// A request starts a goroutine only when Done is called. The handler must call stop.
type request struct {
	context.Context // the mount's context, annotated with the caller
	conn            *connection
	interrupted     <-chan struct{}
	pid             uint32
	// timeout is how long the request may last, counted from the first call of Done. 0 means no
	// timeout.
	timeout time.Duration
	// interruptible is set if any signal cancels the request of a caller in another PID namespace,
	// for which tierfs cannot tell whether it is being killed. A read must not be interruptible,
	// because it may serve a page fault.
	interruptible bool
	// writeback is set for a WRITE of dirty pages, for which no caller waits.
	writeback bool
	// direct is set for a READ or WRITE with O_DIRECT. The kernel reports no signals for such a
	// request, and keeps a killed caller waiting until the reply. A thread that has only queued the
	// request may exit earlier.
	direct bool

	mu         sync.Mutex
	waitCtx    context.Context    // guarded by mu; nil until Done is called
	cancelWait context.CancelFunc // guarded by mu; cancels waitCtx
	watch      sync.WaitGroup
}

// A connection is the mount's connection to the kernel, from which requests get their contexts.
type connection struct {
	base   context.Context // parent of every request's context; ends with the mount
	fuseFD int             // open while any request is in flight
}

// requestOf returns the context for the request with the given header. A replayed request counts as
// interrupted, because the previous daemon may have received its INTERRUPT.
func (c *connection) requestOf(interrupted <-chan struct{}, in *fuse.InHeader) *request {
	if fusedev.IsReplayed(in.Unique) {
		interrupted = alreadyInterrupted()
	}
	return c.request(interrupted, in.Pid)
}

// readRequest is like requestOf, for a READ of a remote file.
func (c *connection) readRequest(interrupted <-chan struct{}, in *fuse.ReadIn, o *openFile) *request {
	r := c.requestOf(interrupted, &in.InHeader)
	r.direct = in.ReadFlags&readLockOwner != 0
	r.Context = coldread.WithOrigin(c.base, coldread.Origin{
		Thread: in.Pid, File: o.node.id, Off: int64(in.Offset), Size: int64(in.Size),
		Writable: o.writes(), Direct: r.direct, Queued: isQueued(in, o),
	})
	return r
}

func alreadyInterrupted() <-chan struct{} {
	closed := make(chan struct{})
	close(closed)
	return closed
}

// request returns the context of a request of thread pid.
func (c *connection) request(interrupted <-chan struct{}, pid uint32) *request {
	return &request{Context: coldread.WithCaller(c.base, pid), conn: c, interrupted: interrupted, pid: pid}
}

// Done returns a channel that is closed when the reply is no longer needed or the timeout has
// expired.
func (r *request) Done() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.waitCtx == nil {
		inner, end := context.WithCancel(r.Context)
		if r.timeout > 0 {
			inner, end = context.WithTimeout(r.Context, r.timeout)
		}
		r.waitCtx = inner
		r.cancelWait = end
		r.watch.Go(func() { r.watchCaller(inner, end) })
	}
	return r.waitCtx.Done()
}

// Err returns nil until the Done channel is closed.
func (r *request) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.waitCtx == nil {
		return r.Context.Err()
	}
	return r.waitCtx.Err()
}

// stop cancels the context and waits for its goroutine. The handler calls it before returning.
func (r *request) stop() {
	r.mu.Lock()
	end := r.cancelWait
	r.mu.Unlock()
	if end != nil {
		end()
		r.watch.Wait()
	}
}

// watchCaller calls end when the caller of an interrupted or direct request is being killed.
func (r *request) watchCaller(ctx context.Context, end context.CancelFunc) {
	defer end()
	period := killPoll
	var firstCheck <-chan time.Time
	if r.direct {
		period = directKillPoll
		firstCheck = time.After(period)
	}
	select {
	case <-firstCheck:
	case <-ctx.Done():
		return
	case <-r.interrupted: // by a signal or an unmount
	}
	tick := time.NewTicker(period)
	defer tick.Stop()
	for !r.callerKilled() && !(r.interruptible && r.pid == 0) && !disconnected(r.conn.fuseFD) {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// disconnected reports whether the kernel has ended the mount.
func disconnected(fuseFD int) bool {
	fds := []unix.PollFd{{Fd: int32(fuseFD)}}
	n, err := unix.Poll(fds, 0)
	return err == nil && n > 0 && fds[0].Revents&(unix.POLLERR|unix.POLLNVAL) != 0
}

// callerKilled reports whether the calling thread has a SIGKILL pending, or has exited while it
// waited for the reply. A pid of 0 means that there is no thread, or that the thread is in another
// PID namespace.
func (r *request) callerKilled() bool {
	if r.pid == 0 {
		return false
	}
	status, err := linux.ThreadStatus(r.pid)
	if err != nil {
		return os.IsNotExist(err) && !r.direct
	}
	if r.direct && status["VmSize"] == "" && strings.HasPrefix(status["State"], "D") {
		return true // the exiting process has freed its memory and waits for its queued I/O
	}
	for _, key := range [...]string{"SigPnd", "ShdPnd"} {
		mask, err := strconv.ParseUint(status[key], 16, 64)
		if err == nil && mask&(1<<(unix.SIGKILL-1)) != 0 {
			return true
		}
	}
	return false
}
