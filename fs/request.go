package fs

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/tier"
)

// killPoll is how often an interrupted request checks whether its caller is being killed. The kernel reports only the first signal, which may be any.
const killPoll = 250 * time.Millisecond

// A request is the context of a FUSE request. It ends when the mount ends, when its limit is over, or when the calling thread is being killed. Other
// signals do not end it, unless it is interruptible.
//
// It starts a goroutine only when Done is called. The handler must call stop.
type request struct {
	context.Context // the mount's, with the caller
	fs              *fileSystem
	interrupted     <-chan struct{}
	pid             uint32
	// limit is how long the request may last, from the first call of Done. 0 means no limit.
	limit time.Duration
	// interruptible means that any signal ends the wait of a caller in another PID namespace, because nothing shows whether that one is being killed.
	// A read must not end so: it may be a page fault.
	interruptible bool
	// gathered means a WRITE of bytes that the kernel has gathered: no caller waits for it.
	gathered bool
	// direct means a READ or WRITE with O_DIRECT. The kernel reports no signal for it, and keeps a killed caller until the answer. A thread that has only
	// queued it may end before.
	direct bool

	mu         sync.Mutex
	waitCtx    context.Context    // guarded by mu; nil until Done is called
	cancelWait context.CancelFunc // guarded by mu: cancels waitCtx
	watch      sync.WaitGroup
}

// repeatedBit is set in the number of a request that an earlier daemon had read.
const repeatedBit = 1 << 63

func repeated(unique uint64) bool { return unique&repeatedBit != 0 }

// firstUnique returns the number that a request had the first time.
func firstUnique(unique uint64) uint64 { return unique &^ repeatedBit }

// requestOf returns the context of the request with a header. A repeated request counts as interrupted: the last daemon may have received its INTERRUPT.
func (f *fileSystem) requestOf(interrupted <-chan struct{}, in *fuse.InHeader) *request {
	if repeated(in.Unique) {
		interrupted = alreadyInterrupted()
	}
	return f.request(interrupted, in.Pid)
}

func alreadyInterrupted() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}

// request returns the context of a request of thread pid.
func (f *fileSystem) request(interrupted <-chan struct{}, pid uint32) *request {
	return &request{Context: tier.WithCaller(f.base, pid), fs: f, interrupted: interrupted, pid: pid}
}

// Done is closed when nobody needs an answer any more, or the limit is over.
func (r *request) Done() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.waitCtx == nil {
		inner, end := context.WithCancel(r.Context)
		if r.limit > 0 {
			inner, end = context.WithTimeout(r.Context, r.limit)
		}
		r.waitCtx, r.cancelWait = inner, end
		r.watch.Go(func() { r.watchCaller(inner, end) })
	}
	return r.waitCtx.Done()
}

// Err is nil until Done is closed.
func (r *request) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.waitCtx == nil {
		return r.Context.Err()
	}
	return r.waitCtx.Err()
}

// stop ends the context and its goroutine. The handler calls it at its end.
func (r *request) stop() {
	r.mu.Lock()
	end := r.cancelWait
	r.mu.Unlock()
	if end != nil {
		end()
		r.watch.Wait()
	}
}

// watchCaller calls end when the caller of an interrupted request, or of a direct one, is being killed.
func (r *request) watchCaller(ctx context.Context, end context.CancelFunc) {
	defer end()
	var look <-chan time.Time
	if r.direct {
		look = time.After(killPoll)
	}
	select {
	case <-look:
	case <-ctx.Done():
		return
	case <-r.interrupted: // by a signal, or because the mount is gone
	}
	tick := time.NewTicker(killPoll)
	defer tick.Stop()
	for !r.callerKilled() && !(r.interruptible && r.pid == 0) && !disconnected(r.fs.fuseFD) {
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

// callerKilled reports whether the calling thread has a SIGKILL pending, or has ended although it waited for the answer. pid 0 means that there is no
// thread, or that it is in another PID namespace.
func (r *request) callerKilled() bool {
	if r.pid == 0 {
		return false
	}
	status, err := statusOf(r.pid)
	if err != nil {
		return os.IsNotExist(err) && !r.direct
	}
	if r.direct && status["VmSize"] == "" && strings.HasPrefix(status["State"], "D") {
		return true // its process has given up its memory, and waits for what it has queued before it ends
	}
	for _, key := range [...]string{"SigPnd", "ShdPnd"} {
		mask, err := strconv.ParseUint(status[key], 16, 64)
		if err == nil && mask&(1<<(unix.SIGKILL-1)) != 0 {
			return true
		}
	}
	return false
}

// statusOf reads /proc/PID/status of a thread.
func statusOf(thread uint32) (map[string]string, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", thread))
	if err != nil {
		return nil, err
	}
	status := map[string]string{}
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(line, ":")
		status[key] = strings.TrimSpace(value)
	}
	return status, nil
}
