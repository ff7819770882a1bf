package diskpace

import (
	"context"
	"io"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/base/sys"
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
}

// NewReader returns a reader for passes over a whole open file, which is safe for concurrent use. It
// replaces the descriptor's read-ahead with its own.
func NewReader(ctx context.Context, fd int) io.ReaderAt {
	if jobOf(ctx).pacer == nil {
		return sys.Reader(fd)
	}
	return reader{ctx, fd}
}

// Scan is like NewReader, for one pass over the first size bytes. The pass ends with ctx.
func Scan(ctx context.Context, fd int, size int64) io.Reader {
	return sys.WithContext(ctx, io.NewSectionReader(NewReader(ctx, fd), 0, size))
}

// ReadAt implements io.ReaderAt.
func (r reader) ReadAt(p []byte, off int64) (int, error) {
	if _, err := Load(r.ctx, r.fd, off, int64(len(p)), MaxRequest); err != nil {
		return 0, err
	}
	return sys.Reader(r.fd).ReadAt(p, off)
}

// Load brings n bytes at off into the page cache. A request that it must send for them may cover up
// to readAhead further bytes. Load returns the end of what it has loaded, or 0 if it has sent no
// request. It fails only if ctx ends, and leaves the errors of the disk to the read that follows.
func Load(ctx context.Context, fd int, off, n, readAhead int64) (end int64, err error) {
	ShareCPU(ctx, off, int(n))
	if sys.UncachedBytes(fd, off, n) == 0 {
		return 0, nil
	}

	for at := off - off%blockSize; at < off+n; at = max(at+blockSize, end) {
		if sys.UncachedBytes(fd, at, blockSize) == 0 {
			continue
		}

		wanted := wholeBlocks(sys.UncachedBytes(fd, at, off+n+readAhead-at))
		err := jobOf(ctx).do(ctx, reading, wanted, func(admitted int64) (int64, error) {
			end = at + admitted
			return loadBlocks(fd, at, end), nil
		})
		if err != nil {
			return end, err
		}
	}
	return end, nil
}

func wholeBlocks(n int64) int64 { return (n + blockSize - 1) / blockSize * blockSize }

// loadBlocks loads the blocks of a range, and returns how many bytes were not cached. The advice only
// shapes the requests, so its errors do not matter.
func loadBlocks(fd int, off, end int64) (uncached int64) {
	uncached = sys.UncachedBytes(fd, off, end-off)
	_ = unix.Fadvise(fd, 0, 0, unix.FADV_RANDOM) // the kernel's own read-ahead would not be paced

	// The kernel shortens one advice to a single request of the device, so each step advises the rest of
	// its block again. All requests are then in flight together, and take the disk's latency only once.
	const step = blockSize / 4
	for at := off; at < end; at += step {
		_ = unix.Fadvise(fd, at, blockSize-at%blockSize, unix.FADV_WILLNEED)
	}

	var first [1]byte
	for at := off; at < end; at += step {
		_, _ = sys.Reader(fd).ReadAt(first[:], at) // waits for the request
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
		sys.YieldCPU()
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
		return sys.PathError("sync_file_range", "", unix.SyncFileRange(fd, off, n, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT))
	})
}
