package fs

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/volume"
)

// A change to a remote segment has to wait for the segment's rehydration, and must not block other
// callers meanwhile. However, the kernel holds locks while it waits for the reply to a WRITE: the
// inode's lock if write(2) sent the request, and the pages' locks if write-back did. Any process
// that removes, closes or syncs the file then waits too, and no signal can interrupt it.
//
// With the write-back cache, the kernel needs a file's mode before each write(2). If it has no
// valid attributes, it sends a GETATTR with the file's handle, and holds no lock while it waits.
// tierfs therefore never lets the kernel cache the attributes of a remote file that is open for
// writing, and rehydrates the segment during that GETATTR, before the kernel accepts new data. A
// read needs only the size, and causes such a GETATTR only if the attributes are an hour old. The
// thread's current system call distinguishes the two cases. leases.go describes the one exception.
//
// All other changes block other callers for at most changeTimeout. The exception is a write-back
// into a remote file, which comes from a mapping or contains data that the kernel accepted before
// the eviction. It waits for as long as data arrives from the store, and then for one to two times
// writebackTimeout.
const (
	// changeTimeout is how long one call of ftruncate(2), fallocate(2), or write(2) without the
	// write-back cache may wait. The call then fails with EINTR, and programs retry it. Other
	// callers get the lock in between, and the rehydration continues.
	changeTimeout = 3 * time.Second
	// changeRetryTimeout replaces changeTimeout once the rehydration has run for that long. A
	// caller that waits for the lock can miss it once if the retry reacquires it immediately, so
	// the second wait is short.
	changeRetryTimeout = 250 * time.Millisecond
	// writebackTimeout is the interval at which a write-back into a remote file checks whether the
	// rehydration has progressed. Without progress, the WRITE fails 2 to 4 minutes after the last
	// data arrived, or after 4 minutes if none arrived. The timeout is long because the kernel
	// never retries the WRITE. Its data is lost, and the next fsync or close of the file fails.
	writebackTimeout = 2 * time.Minute
)

// changeRequest is like requestOf, for a change whose caller is waiting.
func (f *fileSystem) changeRequest(interrupted <-chan struct{}, in *fuse.InHeader) *request {
	r := f.requestOf(interrupted, in)
	r.timeout = changeTimeout
	r.interruptible = true
	return r
}

// writeRequest is like changeRequest, for a WRITE, which has no waiting caller if it is a
// write-back.
func (f *fileSystem) writeRequest(interrupted <-chan struct{}, in *fuse.WriteIn) *request {
	if in.WriteFlags&fuse.WRITE_CACHE == 0 {
		r := f.changeRequest(interrupted, &in.InHeader)
		r.direct = isDirect(in.Flags)
		return r
	}
	r := f.requestOf(interrupted, &in.InHeader)
	r.writeback = true
	return r
}

// waitTimeout returns how long the request may wait for a rehydration that has already run for the
// given time.
func (r *request) waitTimeout(since time.Duration) time.Duration {
	switch {
	case r.writeback:
		return r.fs.writebackTimeout
	case r.timeout > 0:
		return max(r.timeout-since, changeRetryTimeout)
	}
	return math.MaxInt64
}

// forCaller returns the error to report to the kernel. A timeout becomes EINTR, so that the program
// retries the call. A write-back is never retried, so its timeout becomes an EIO whose message
// describes the data loss.
func (r *request) forCaller(err error) error {
	switch {
	case errors.Is(err, errWaitTimeout) && r.writeback:
		return fmt.Errorf("write-back to a remote segment failed and the written data is lost, because the store sent no data of the segment for %v: %w", r.fs.writebackTimeout, unix.EIO)
	case errors.Is(err, errWaitTimeout) || (err != nil && errors.Is(r.Err(), context.DeadlineExceeded)):
		return unix.EINTR
	}
	return err
}

// mustRehydrate reports whether a write(2) has to rehydrate the file first, so that the kernel must
// send a GETATTR before it accepts any data.
func (f *fileSystem) mustRehydrate(n *node) bool {
	if !f.writeback || n.file == nil || !n.file.Writable() {
		return false
	}
	s := n.file.State()
	return needsRehydration(s) || s == volume.Quarantined
}

// needsRehydration reports whether a file in state s must be rehydrated before its data is changed.
func needsRehydration(s volume.State) bool {
	return s == volume.Evicting || s == volume.Remote || s == volume.Rehydrating
}

// forceGetAttr is called before a reply that contains a file's attributes. If the kernel must send
// a GETATTR before the next write(2), forceGetAttr makes it ignore these attributes.
func (f *fileSystem) forceGetAttr(n *node) {
	f.invalidateIfFull(n)
	if f.notify != nil && (f.mustRehydrate(n) || f.aborts.Pending(n.id)) {
		// Notify synchronously, because the notifier would be too late. After a notification, the
		// kernel ignores the attributes in replies to older requests, including the reply that
		// follows now. A notification after the reply would let a write(2) start in between. This
		// notification waits for no lock, so a handler may send it.
		f.notify.kernel.InodeNotify(n.id, attrsOnly, 0)
	}
}

// beforeWrite handles the GETATTR that the kernel sends before a write(2). It delays the write if
// the file is throttled, refuses it if the volume is full, and rehydrates the file if it is remote.
func (f *fileSystem) beforeWrite(cancel <-chan struct{}, in *fuse.GetAttrIn, n *node) error {
	if in.Flags()&fuse.FUSE_GETATTR_FH == 0 || !f.writeback || !f.handles.writes(in.Fh()) {
		return nil
	}
	reading := sync.OnceValue(func() bool { return isReading(in.Pid) })
	if f.throttled(n) && !reading() {
		f.throttle(cancel, in, n)
	}
	full := !f.mayWrite(in.Fh(), in.Pid)
	mayProceed := !full && !f.mustRehydrate(n)
	if mayProceed || reading() {
		return nil
	}
	if full {
		return f.volume.Disk.Reserve.WhyFull()
	}
	req := f.requestOf(cancel, &in.InHeader)
	req.interruptible = true
	defer req.stop()
	done, err := f.mutate(req, n.file, volume.Mutation{Kind: volume.Write})
	if err == nil {
		done()
	}
	return err
}

// readCalls are the system calls that read a file or use its size.
var readCalls = map[int]bool{
	unix.SYS_READ: true, unix.SYS_READV: true, unix.SYS_PREAD64: true, unix.SYS_PREADV: true, unix.SYS_PREADV2: true,
	unix.SYS_LSEEK: true,
}

// sleepTimeout is how long a thread may take to go to sleep after it has sent a request. On a busy
// machine, it first has to wait for a CPU.
const sleepTimeout = time.Second

// isReading reports whether a thread that waits for a reply is in one of readCalls.
func isReading(thread uint32) bool {
	if thread == 0 {
		return false
	}
	for begun, last := time.Now(), false; !last; {
		// always check once after the timeout, even if this process stalled
		last = time.Since(begun) >= sleepTimeout
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/syscall", thread))
		if err != nil {
			return false
		}
		number, _, _ := strings.Cut(strings.TrimSpace(string(text)), " ")
		if number != "running" {
			call, err := strconv.Atoi(number)
			return err == nil && readCalls[call]
		}
		time.Sleep(50 * time.Microsecond)
	}
	return false
}
