package metrics

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// FuseOp is a FUSE operation. It is a number so that counting a request only indexes an array.
type FuseOp uint8

// The operations, in the order of their names below.
const (
	OpOther FuseOp = iota
	OpLookup
	OpForget
	OpGetAttr
	OpStatx
	OpSetAttr
	OpAccess
	OpCreate
	OpOpen
	OpRead
	OpWrite
	OpFlush
	OpFsync
	OpRelease
	OpFallocate
	OpLseek
	OpCopyFileRange
	OpMkdir
	OpMknod
	OpRmdir
	OpUnlink
	OpRename
	OpLink
	OpSymlink
	OpReadlink
	OpOpenDir
	OpReadDir
	OpReadDirPlus
	OpFsyncDir
	OpReleaseDir
	OpStatFs
	OpGetXAttr
	OpSetXAttr
	OpListXAttr
	OpRemoveXAttr
	OpIoctl
	numFuseOps
)

var fuseOpNames = [numFuseOps]string{
	"other", "lookup", "forget", "getattr", "statx", "setattr", "access", "create", "open", "read", "write",
	"flush", "fsync", "release", "fallocate", "lseek", "copy_file_range", "mkdir", "mknod", "rmdir", "unlink",
	"rename", "link", "symlink", "readlink", "opendir", "readdir", "readdirplus", "fsyncdir", "releasedir",
	"statfs", "getxattr", "setxattr", "listxattr", "removexattr", "ioctl",
}

// String returns the value of the label op.
func (op FuseOp) String() string {
	if op >= numFuseOps {
		op = OpOther
	}
	return fuseOpNames[op]
}

// Fuse contains the metrics of FUSE requests.
type Fuse struct {
	requests  [numFuseOps]prometheus.Counter
	seconds   [numFuseOps]prometheus.Observer
	takeovers prometheus.Counter
	deferred  prometheus.Counter
	completed atomic.Int64
}

func newFuse(r registry) *Fuse {
	requests := r.counters(descFuseRequests)
	seconds := r.histograms(descFuseSeconds, prometheus.ExponentialBuckets(0.00001, 4, 12))
	f := &Fuse{takeovers: r.counter(descTakeovers), deferred: r.counter(descDeferredSends)}
	for op := range numFuseOps {
		f.requests[op] = requests.WithLabelValues(op.String())
		f.seconds[op] = seconds.WithLabelValues(op.String())
	}
	return f
}

// Request counts one completed request and the duration of its handler. It allocates nothing.
func (f *Fuse) Request(op FuseOp, took time.Duration) {
	if f == nil {
		return
	}
	if op >= numFuseOps {
		op = OpOther
	}
	f.completed.Add(1)
	f.requests[op].Inc()
	f.seconds[op].Observe(took.Seconds())
}

// DeferredSend counts a read that failed so that a Kafka network thread need not wait for a download.
func (f *Fuse) DeferredSend() {
	if f != nil {
		f.deferred.Inc()
	}
}

// Completed returns the number of completed requests.
func (f *Fuse) Completed() int64 {
	if f == nil {
		return 0
	}
	return f.completed.Load()
}

// Takeover counts one takeover of the mount.
func (f *Fuse) Takeover() { f.Takeovers(1) }

// Takeovers adds the number of takeovers of the mount so far. Each daemon calls it once after its
// own takeover, so that the counter does not restart at 0.
func (f *Fuse) Takeovers(times uint64) {
	if f != nil {
		f.takeovers.Add(float64(times))
	}
}
