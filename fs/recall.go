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

	"github.com/tierfs/tierfs/tier"
)

// A change of a segment whose bytes are in the store has to wait for them, and nobody else may. But while the kernel waits for the answer to a WRITE,
// it holds locks: of the inode if write(2) sent the WRITE, of the pages if the kernel sends them later. Whoever removes, closes or syncs the file
// waits too then, and no signal ends that.
//
// Where the kernel gathers writes, it needs the mode of a file before each write(2). If it has no valid attributes, it sends a GETATTR with the file's
// handle, and holds no lock meanwhile. So it is never left with the attributes of a remote file that is open for writing: that GETATTR brings the bytes
// back before the kernel takes new ones. A read needs only the size, and causes such a GETATTR only if the attributes are an hour old. The system call
// in which the thread waits tells the two apart. leases.go has the one exception.
//
// All other changes block the rest for changeLimit at most. The exception is a WRITE that the kernel sends later although the file is remote: one
// from a mapping, or of bytes that it took before the eviction. It waits while bytes come from the store, and then for one to two times lateLimit.
const (
	// changeLimit is how long write(2) where nothing is gathered, ftruncate(2) and fallocate(2) may wait at a time. Then they fail with EINTR, and
	// programs repeat them. Others get the lock in between, and the bytes go on coming.
	changeLimit = 3 * time.Second
	// changeLimitAgain replaces changeLimit once the file has been waited for that long. Who waits for a lock can miss it once if it is taken again at
	// once, so the second wait is short.
	changeLimitAgain = 250 * time.Millisecond
	// lateLimit is after how long such a WRITE looks whether bytes have come since its last look. It fails if none have: 2 to 4 minutes after the last
	// ones, and after 4 if none came at all. That is long because nobody repeats the WRITE: its bytes are lost, and the next fsync or close of the file
	// fails.
	lateLimit = 2 * time.Minute
)

// changeRequest is requestOf for a change whose caller waits.
func (f *fileSystem) changeRequest(interrupted <-chan struct{}, in *fuse.InHeader) *request {
	r := f.requestOf(interrupted, in)
	r.limit, r.interruptible = changeLimit, true
	return r
}

// writeRequest is changeRequest for a WRITE, which may have no caller that waits.
func (f *fileSystem) writeRequest(interrupted <-chan struct{}, in *fuse.WriteIn) *request {
	if in.WriteFlags&fuse.WRITE_CACHE == 0 {
		r := f.changeRequest(interrupted, &in.InHeader)
		r.direct = isDirect(in.Flags)
		return r
	}
	r := f.requestOf(interrupted, &in.InHeader)
	r.gathered = true
	return r
}

// waitLimit returns how long a request may wait for a recall that began some time ago.
func (r *request) waitLimit(since time.Duration) time.Duration {
	switch {
	case r.gathered:
		return r.fs.lateLimit
	case r.limit > 0:
		return max(r.limit-since, changeLimitAgain)
	}
	return math.MaxInt64
}

// forCaller returns the error with which to answer. If the request has waited for its limit, that is EINTR, on which programs repeat the call. For a
// WRITE that nobody repeats it is EIO, with the loss in words.
func (r *request) forCaller(err error) error {
	switch {
	case errors.Is(err, errWaitLimit) && r.gathered:
		return fmt.Errorf("write-back to a remote segment failed and the written data is lost, because the store sent no data of the segment for %v: %w", r.fs.lateLimit, unix.EIO)
	case errors.Is(err, errWaitLimit) || err != nil && errors.Is(r.Err(), context.DeadlineExceeded):
		return unix.EINTR
	}
	return err
}

// mustRecall reports whether a write(2) into a file has to bring its bytes back first, so that the kernel must ask before it takes any.
func (f *fileSystem) mustRecall(n *node) bool {
	if !f.writeback || n.file == nil || !n.file.Writable() {
		return false
	}
	s := n.file.State()
	return needsRecall(s) || s == tier.Quarantined
}

// needsRecall reports whether the bytes of a file in state s have to come back before they are changed.
func needsRecall(s tier.State) bool {
	return s == tier.Leaving || s == tier.Remote || s == tier.Filling
}

// askBeforeWrite is called before the attributes of a file are sent. It makes the kernel ignore them if it must ask again before the next write(2).
func (f *fileSystem) askBeforeWrite(n *node) {
	f.stillFull(n)
	if f.notify != nil && (f.mustRecall(n) || f.aborts.Pending(n.id)) {
		// The notifier would be too late. After a notification the kernel ignores the attributes in answers to older requests, and so in the one that
		// follows now. One behind the answer would let a write(2) begin in between. It waits for no lock, so that a handler may send it.
		f.notify.kernel.InodeNotify(n.id, attributes, 0)
	}
}

// forgetRemote makes the kernel drop the attributes that another daemon may have sent for remote files that are open for writing.
func (f *fileSystem) forgetRemote() {
	for _, o := range f.handles.all() {
		if f.mustRecall(o.node) {
			f.notify.changed(o.node.handle)
		}
	}
}

// beforeWrite handles a GETATTR that the kernel sends before a write(2). It delays that if it must be paced, refuses it if the volume is full, and
// brings the file's bytes back if they are in the store.
func (f *fileSystem) beforeWrite(cancel <-chan struct{}, in *fuse.GetAttrIn, n *node) error {
	if in.Flags()&fuse.FUSE_GETATTR_FH == 0 || !f.writeback || !f.handles.writes(in.Fh()) {
		return nil
	}
	reading := sync.OnceValue(func() bool { return isReading(in.Pid) })
	if f.paced(n) && !reading() {
		f.pace(cancel, in, n)
	}
	full := !f.mayWrite(in.Fh(), in.Pid)
	if !full && !f.mustRecall(n) || reading() {
		return nil
	}
	if full {
		return f.volume.WhyFull()
	}
	req := f.requestOf(cancel, &in.InHeader)
	req.interruptible = true
	defer req.stop()
	done, err := f.mutate(req, n.file, tier.Mutation{Kind: tier.Write})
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

// fallAsleep is how long a thread that has sent a request may take until it sleeps. On a busy machine it waits for a processor first.
const fallAsleep = time.Second

// isReading reports whether a thread that waits for an answer is in one of readCalls.
func isReading(thread uint32) bool {
	if thread == 0 {
		return false
	}
	for begun, last := time.Now(), false; !last; {
		last = time.Since(begun) >= fallAsleep // the last look comes after that time, however long this process has stalled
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
