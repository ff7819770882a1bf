package diskpacer

import (
	"context"
	"io"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

type direction int

const (
	reading direction = iota
	writing
	directions
)

// String returns the value of the metrics' label.
func (d direction) String() string { return [directions]string{"read", "write"}[d] }

// reader reads a file through the page cache, and paces what is not cached.
type reader struct {
	ctx context.Context
	fd  int
	// cold has the uncached bytes of each block when the reader was created, until a request covers
	// that block. The kernel's read-ahead would otherwise make the whole file look cached.
	cold []atomic.Int64
}

// NewReader returns a reader for passes over a whole open file, which is safe for concurrent use. It
// changes the descriptor's read-ahead.
func NewReader(ctx context.Context, fd int) io.ReaderAt {
	var st unix.Stat_t
	if jobOf(ctx).pacer == nil || unix.Fstat(fd, &st) != nil {
		return linux.Reader(fd)
	}

	cold := make([]atomic.Int64, wholeBlocks(st.Size)/blockSize)
	for i := range cold {
		cold[i].Store(linux.UncachedBytes(fd, int64(i)*blockSize, blockSize))
	}
	return reader{ctx, fd, cold}
}

// Scan is like NewReader, for one pass over the first size bytes. The pass ends with ctx.
func Scan(ctx context.Context, fd int, size int64) io.Reader {
	return linux.WithContext(ctx, io.NewSectionReader(NewReader(ctx, fd), 0, size))
}

// ReadAt implements io.ReaderAt.
func (r reader) ReadAt(p []byte, off int64) (int, error) {
	n := int64(len(p))
	if n <= MinRequest && r.coldBytes(off, n) > 0 && jobOf(r.ctx).pacer.isFast() {
		return r.readWithKernelReadAhead(p, off)
	}

	if _, err := r.load(off, n, MaxRequest); err != nil {
		return 0, err
	}
	return linux.Reader(r.fd).ReadAt(p, off)
}

// readWithKernelReadAhead makes the read itself the request. The kernel then loads large pages while
// the caller works, which is twice as fast as load on a disk that never makes it wait.
func (r reader) readWithKernelReadAhead(p []byte, off int64) (n int, err error) {
	size := int64(len(p))
	err = jobOf(r.ctx).do(r.ctx, reading, wholeBlocks(size), func(int64) (int64, error) {
		_ = unix.Fadvise(r.fd, 0, 0, unix.FADV_NORMAL)
		n, err = linux.Reader(r.fd).ReadAt(p, off)
		return r.takeCold(off, size), err
	})
	return n, err
}

// Load brings n bytes at off into the page cache. A request that it must send for them may cover up
// to readAhead further bytes. Load returns the end of what it has loaded, or 0 if it has sent no
// request. It fails only if ctx ends, and leaves the errors of the disk to the read that follows.
func Load(ctx context.Context, fd int, off, n, readAhead int64) (end int64, err error) {
	return reader{ctx: ctx, fd: fd}.load(off, n, readAhead)
}

func (r reader) load(off, n, readAhead int64) (end int64, err error) {
	ShareCPU(r.ctx, off, int(n))
	if r.unpacedBytes(off, n) == 0 {
		return 0, nil
	}

	for at := off - off%blockSize; at < off+n; at = max(at+blockSize, end) {
		if r.unpacedBytes(at, blockSize) == 0 {
			continue
		}

		wanted := wholeBlocks(r.unpacedBytes(at, off+n+readAhead-at))
		err := jobOf(r.ctx).do(r.ctx, reading, wanted, func(admitted int64) (int64, error) {
			end = at + admitted
			return max(loadBlocks(r.fd, at, end), r.takeCold(at, admitted)), nil
		})
		if err != nil {
			return end, err
		}
	}
	return end, nil
}

// unpacedBytes returns the bytes of a range that need the disk, or that the kernel has read ahead.
func (r reader) unpacedBytes(off, n int64) int64 {
	return max(linux.UncachedBytes(r.fd, off, n), r.coldBytes(off, n))
}

func (r reader) coldBytes(off, n int64) (bytes int64) {
	blocks := r.blocks(off, n)
	for i := range blocks {
		bytes += blocks[i].Load()
	}
	return bytes
}

// takeCold is like coldBytes, and records that a request has covered the blocks.
func (r reader) takeCold(off, n int64) (bytes int64) {
	blocks := r.blocks(off, n)
	for i := range blocks {
		bytes += blocks[i].Swap(0)
	}
	return bytes
}

// blocks returns the entries of r.cold that a range touches.
func (r reader) blocks(off, n int64) []atomic.Int64 {
	count := int64(len(r.cold))
	return r.cold[min(off/blockSize, count):min(wholeBlocks(off+n)/blockSize, count)]
}

func wholeBlocks(n int64) int64 { return (n + blockSize - 1) / blockSize * blockSize }

// loadBlocks loads the blocks of a range, and returns how many bytes were not cached. The advice only
// shapes the requests, so its errors do not matter.
func loadBlocks(fd int, off, end int64) (uncached int64) {
	uncached = linux.UncachedBytes(fd, off, end-off)
	_ = unix.Fadvise(fd, 0, 0, unix.FADV_RANDOM) // the kernel's own read-ahead would not be paced

	// The kernel shortens one advice to a single request of the device, so each step advises the rest of
	// its block again. All requests are then in flight together, and take the disk's latency only once.
	const step = blockSize / 4
	for at := off; at < end; at += step {
		_ = unix.Fadvise(fd, at, blockSize-at%blockSize, unix.FADV_WILLNEED)
	}

	var first [1]byte
	for at := off; at < end; at += step {
		_, _ = linux.Reader(fd).ReadAt(first[:], at) // waits for the request
	}
	return uncached
}

// ShareCPU is called before n bytes at off are copied from or to the page cache. Nothing else interrupts
// such copying, so paced work yields the CPU once for each block.
func ShareCPU(ctx context.Context, off int64, n int) {
	if off%blockSize+int64(n) < blockSize {
		return
	}
	if p := jobOf(ctx).pacer; p != nil && !p.Urgent() && !p.off.Load() {
		linux.YieldCPU()
	}
}

// Write divides n bytes at off into paced requests, and calls write for each. write must return only
// when the disk has the bytes.
func Write(ctx context.Context, off, n int64, write func(off, n int64) error) error {
	j := jobOf(ctx)
	for end := off + n; off < end; {
		err := j.do(ctx, writing, end-off, func(n int64) (int64, error) {
			at := off
			off += n
			return n, write(at, n)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// WriteBack writes the dirty pages of a range to the disk, and waits for that. The caller must not
// ignore an error, because a later fsync on the same descriptor does not report it again.
func WriteBack(ctx context.Context, fd int, off, n int64) error {
	return Write(ctx, off, n, func(off, n int64) error {
		return linux.PathError("sync_file_range", "", unix.SyncFileRange(fd, off, n, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT))
	})
}
