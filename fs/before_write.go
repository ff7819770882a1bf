package fs

import (
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume"
)

// With the write-back cache, tierfs sees a write(2) only if the kernel has no valid attributes of the
// file, and therefore sends a GETATTR first. This file decides which files need that GETATTR, and
// handles it. writeback.go, remote_write.go and guard.go have the reasons.

// mustRehydrate reports whether a write(2) has to rehydrate the file first, so that the kernel must
// send a GETATTR before it accepts any data.
func (w *writebackCache) mustRehydrate(n *node) bool {
	if !w.enabled || n.file == nil || !n.file.Writable() {
		return false
	}
	s := n.file.State()
	return needsRehydration(s) || s == volume.Quarantined
}

// forceGetAttr is called before a reply that contains a file's attributes. If the kernel must send
// a GETATTR before the next write(2), forceGetAttr makes it ignore these attributes.
func (f *fileSystem) forceGetAttr(n *node) {
	f.writeback.invalidateIfFull(n)
	if f.notify != nil && (f.writeback.mustRehydrate(n) || f.watchesStat(n)) {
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
	if in.Flags()&fuse.FUSE_GETATTR_FH == 0 || !f.writeback.enabled || !f.handles.writes(in.Fh()) {
		return nil
	}
	reading := sync.OnceValue(func() bool { return isReading(in.Pid) })
	if f.writeback.throttled(n) && !reading() {
		f.writeback.throttle(cancel, in, n)
	}
	full := !f.writeback.mayWrite(in.Fh(), in.Pid)
	mayProceed := !full && !f.writeback.mustRehydrate(n)
	if mayProceed || reading() {
		return nil
	}
	if full {
		return f.volume.Disk.Reserve.WhyFull()
	}
	req := f.conn.requestOf(cancel, &in.InHeader)
	req.interruptible = true
	defer req.stop()
	done, err := f.remote.mutate(req, n.file, volume.Mutation{Kind: volume.Write})
	if err == nil {
		done()
	}
	return err
}

// When the broker moves a partition here or compacts evicted segments, its writes are throttled so
// that the disk does not fill up: see [volume.File.Pace]. With the write-back cache, the delay must
// happen before the kernel accepts the data. The kernel is therefore not allowed to cache the
// attributes of such a segment, which makes it send a GETATTR before each write(2).

// throttled reports whether writes to a file may be delayed, so that the kernel must send a GETATTR
// before each write(2).
func (w *writebackCache) throttled(n *node) bool {
	return w.enabled && n.file != nil && volume.Paced(n.file)
}

// throttle delays the GETATTR that precedes a write(2).
func (w *writebackCache) throttle(cancel <-chan struct{}, in *fuse.GetAttrIn, n *node) {
	req := w.conn.requestOf(cancel, &in.InHeader)
	defer req.stop()
	n.file.Pace(req)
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
		text, err := linux.ThreadLine(thread, "syscall")
		if err != nil {
			return false
		}
		number, _, _ := strings.Cut(text, " ")
		if number != "running" {
			call, err := strconv.Atoi(number)
			return err == nil && readCalls[call]
		}
		time.Sleep(50 * time.Microsecond)
	}
	return false
}

// announcesWrites reports whether the kernel must send a GETATTR before each write(2) to a local file.
func (w *writebackCache) announcesWrites(n *node) bool { return w.throttled(n) || w.guarded(n) }
