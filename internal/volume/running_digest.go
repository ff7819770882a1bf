package volume

import (
	"errors"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/digest"
)

// A segment that is created through the mount has a running digest until it is uploaded. The digest
// counts the mutations that are reported to it. One that is not, such as a failed write or a punched
// hole, leaves that count below File.changes, and the segment is then verified by reading it.

const (
	// maxDigests limits the memory of a volume's running digests to about 40 MiB during a backlog.
	maxDigests = 16 << 10
	// digestChunk is the number of bytes that are hashed at once. They fit into the CPU's cache.
	digestChunk = 256 << 10
)

// runningDigests has what the running digests of a volume share.
type runningDigests struct {
	// count is allocated by itself, because the digests' cleanups refer to it. Inside the volume, it
	// would keep the volume and thus the digests reachable for ever.
	count   *atomic.Int32
	buffers sync.Pool // of *[digestChunk]byte
}

// startDigest gives a new, empty file a running digest if it is a segment that may be uploaded.
func (tr *Transfers) startDigest(f *File, l link) {
	start, isSegment := backing.SegmentBaseOffset(l.name)
	p := tr.table.partitionByDir(l.dir())
	if !isSegment || p == nil {
		return
	}
	if reason := p.Reason(); reason != "" && reason != reasonNoTopicID {
		return
	}
	format := tr.table.Broker().Format()
	count := tr.digests.count
	if format == segment.Generic || count.Load() >= maxDigests {
		return
	}

	running := digest.New(tr.store, format, start)
	count.Add(1)
	runtime.AddCleanup(running, func(count *atomic.Int32) { count.Add(-1) }, count)
	f.ensureUse().digest.Store(running)
}

// runningDigest returns the file's running digest, or nil.
func (f *File) runningDigest() *digest.Running {
	if use := f.use.Load(); use != nil {
		return use.digest.Load()
	}
	return nil
}

// dropDigest frees the file's running digest, if it has one.
func (f *File) dropDigest() {
	if use := f.use.Load(); use != nil {
		use.digest.Store(nil)
	}
}

// Wrote reports that a mutation of the kind Write has written all of data at off. The caller has not
// ended the mutation yet, and no other write to the file may begin before Wrote returns.
func (*Transfers) Wrote(f *File, off int64, data [][]byte) {
	if running := f.runningDigest(); running != nil {
		running.Wrote(off, data)
	}
}

// Allocated reports that a mutation of the kind Allocate, which has not ended yet, changes no byte.
func (*Transfers) Allocated(f *File) {
	if running := f.runningDigest(); running != nil {
		running.Allocated()
	}
}

// endTruncation ends a mutation of the kind Truncate.
func (f *File) endTruncation(size int64) {
	// The order of concurrent mutations is unknown, so such a truncation stays unreported.
	if running := f.runningDigest(); running != nil && f.mutating.Load() == 1 {
		running.Truncated(size)
	}
	f.endMutation()
}

// HashWritten adds the latest writes of a backing file to its running digest, without reading the
// disk. It returns the position from which the digest still needs the file's cached pages, or
// math.MaxInt64.
func (tr *Transfers) HashWritten(h linux.Handle) (needed int64) {
	f := tr.table.knownFile(h)
	if f == nil {
		return math.MaxInt64
	}
	return tr.hashWritten(f)
}

func (tr *Transfers) hashWritten(f *File) (needed int64) {
	running := f.runningDigest()
	if running == nil {
		return math.MaxInt64
	}
	if changes, idle := f.changesIfIdle(); idle && running.Missed(changes) {
		running.Discard()
	}
	if running.Behind() {
		tr.advanceDigest(f, running)
	}
	return running.Needs()
}

func (tr *Transfers) advanceDigest(f *File, running *digest.Running) {
	fd, err := f.open(unix.O_RDONLY | unix.O_NOATIME)
	if err != nil {
		running.Discard()
		return
	}
	defer unix.Close(fd)
	_ = unix.Fadvise(fd, 0, 0, unix.FADV_RANDOM) // no read-ahead; only a hint

	buf, ok := tr.digests.buffers.Get().(*[digestChunk]byte)
	if !ok {
		buf = new([digestChunk]byte)
	}
	defer tr.digests.buffers.Put(buf)
	running.Advance(cachedReader(fd), buf[:])
}

var errUncached = errors.New("not in the page cache")

// cachedReader reads a descriptor, but fails instead of reading the disk.
type cachedReader int

func (fd cachedReader) ReadAt(p []byte, off int64) (int, error) {
	// The kernel counts without a lock, and sometimes misses cached pages of a file that is being written.
	const counts, backoff = 4, 250 * time.Microsecond
	for range counts {
		if linux.UncachedBytes(int(fd), off, int64(len(p))) == 0 {
			return linux.Reader(fd).ReadAt(p, off)
		}
		time.Sleep(backoff)
	}
	return 0, errUncached
}
