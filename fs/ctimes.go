package fs

import (
	"errors"
	"maps"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume"
)

// pendingCtimes tracks the threads from which a file's ctime update is still due.
//
// With the write-back cache, the kernel owns the timestamps of files. After a rename, a link or a
// change of extended attributes, it immediately sends the new ctime in a SETATTR from the same
// thread. If that thread is being killed, the kernel drops the SETATTR and records an error on the
// inode (Linux 6.18, fuse_flush_time_update). The next close or fsync of the file then fails with
// EIO, in whichever process calls it. A broker that is killed while it replaces a checkpoint file
// would get that error after its restart, and would take its log directory offline.
//
// The error disappears when the kernel drops the inode. If a thread exits without the SETATTR,
// tierfs therefore makes the kernel look up every name again. The kernel then drops the old inode,
// unless another process has it open. Linux before 6.16 lacks the necessary notification, and keeps
// the error.
type pendingCtimes struct {
	wake chan struct{} // capacity 1; signals a pending ctime

	mu       sync.Mutex
	byThread map[uint32]pendingCtime // guarded by mu
}

// pendingCtime identifies the file whose ctime update is due from a thread. After a rename that
// replaces a file, the kernel also sends the timestamps of the replaced file, which are not
// tracked.
type pendingCtime struct {
	node  uint64
	since time.Time
}

const (
	// ctimePoll is how often threads are checked while a ctime is pending.
	ctimePoll = 20 * time.Millisecond
	// ctimeLimit is the longest time that the kernel can take to send a ctime. A thread that still
	// exists after that is a different thread with the same id.
	ctimeLimit = time.Minute
)

func newPendingCtimes() *pendingCtimes {
	return &pendingCtimes{wake: make(chan struct{}, 1), byThread: map[uint32]pendingCtime{}}
}

// expect records that a file's ctime update is due from a thread. Thread 0 means that the thread is
// unknown.
func (p *pendingCtimes) expect(thread uint32, node uint64) {
	if thread == 0 {
		return
	}
	p.mu.Lock()
	p.byThread[thread] = pendingCtime{node, time.Now()}
	p.mu.Unlock()
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// received records that the kernel has sent a file's timestamps from a thread.
func (p *pendingCtimes) received(thread uint32, node uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byThread[thread].node == node {
		delete(p.byThread, thread)
	}
}

// waiting reports whether a ctime is pending.
func (p *pendingCtimes) waiting() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.byThread) > 0
}

// watch calls lost whenever a thread with a pending ctime has exited. It returns when quit is
// closed.
func (p *pendingCtimes) watch(quit <-chan struct{}, lost func()) {
	poll := time.NewTicker(ctimePoll)
	defer poll.Stop()
	for {
		select {
		case <-quit:
			return
		case <-p.wake:
		}
		for p.waiting() {
			select {
			case <-quit:
				return
			case <-poll.C:
			}
			if p.dropLost() {
				lost()
			}
		}
	}
}

// dropLost removes the pending ctimes whose threads have exited, and reports whether there were
// any.
func (p *pendingCtimes) dropLost() (some bool) {
	p.mu.Lock()
	threads := maps.Clone(p.byThread)
	p.mu.Unlock()
	for thread, c := range threads {
		if age := time.Since(c.since); age < ctimePoll || (age < ctimeLimit && !threadEnded(thread)) {
			continue
		}
		p.mu.Lock()
		if p.byThread[thread] == c {
			delete(p.byThread, thread)
			some = true
		}
		p.mu.Unlock()
	}
	return some
}

// threadEnded reports whether a thread has exited.
func threadEnded(thread uint32) bool {
	status, err := linux.ThreadStatus(thread)
	if err != nil {
		return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ESRCH)
	}
	state := status["State"]
	return strings.HasPrefix(state, "Z") || strings.HasPrefix(state, "X")
}

// ctimeChanged records that a thread's request has changed the ctime of an inode, but not its
// mtime. n may be nil. The request must have ended its mutation.
func (f *fileSystem) ctimeChanged(thread uint32, n *node) {
	if n == nil || !n.isRegular() {
		return
	}

	volume.SaveCtime(n.file)
	if f.writeback.enabled {
		f.inodes.neverPrune(n) // pruning would wait for the ctime update
		f.ctimes.expect(thread, n.id)
	}
}
