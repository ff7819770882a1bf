package diskpace

import (
	"context"
	"io"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/base/sys"
)

// These are the directions in the metrics.
const (
	reading = "read"
	writing = "write"
)

// reader reads a file through the page cache, and paces what is not cached.
type reader struct {
	ctx context.Context
	job job
	fd  int
	// cold has the uncached bytes of each block before a scan began, until the scan reaches that
	// block. Without it, the kernel's read-ahead would make the whole file look cached. It is nil
	// for other readers, which therefore get no read-ahead.
	cold []int64
}

// NewReader returns a reader of an open file, which is safe for concurrent use. It changes the
// descriptor's read-ahead.
func NewReader(ctx context.Context, fd int) io.ReaderAt {
	j := jobOf(ctx)
	if j.pacer == nil {
		return sys.Reader(fd)
	}
	return &reader{ctx: ctx, job: j, fd: fd}
}

// Scan is like NewReader, for one pass over the first size bytes. The pass ends with ctx.
func Scan(ctx context.Context, fd int, size int64) io.Reader {
	file := NewReader(ctx, fd)
	if r, paced := file.(*reader); paced {
		for off := int64(0); off < size; off += blockSize {
			r.cold = append(r.cold, sys.UncachedBytes(fd, off, min(blockSize, size-off)))
		}
	}
	return sys.WithContext(ctx, io.NewSectionReader(file, 0, size))
}

// ReadAt implements io.ReaderAt.
func (r *reader) ReadAt(p []byte, off int64) (done int, err error) {
	for done < len(p) && err == nil {
		var n int
		n, err = r.readSome(p[done:], off+int64(done))
		done += n
	}
	return done, err
}

// readSome reads the part of p that one request covers.
func (r *reader) readSome(p []byte, off int64) (n int, err error) {
	size, readAhead := r.job.nextRequest()
	p = p[:min(int64(len(p)), size-off%blockSize)]
	end := (off + int64(len(p)) + blockSize - 1) / blockSize * blockSize

	uncached := sys.UncachedBytes(r.fd, off, end-off)
	bytes := max(r.takeCold(off, end), uncached)
	if bytes == 0 {
		ShareCPU(r.ctx, off, len(p))
		return sys.Reader(r.fd).ReadAt(p, off)
	}

	// The advice only shapes the requests, so its errors do not matter.
	err = r.job.do(r.ctx, &request{direction: reading, bytes: bytes, readAhead: uncached < bytes}, func() error {
		if readAhead && r.cold != nil {
			_ = unix.Fadvise(r.fd, 0, 0, unix.FADV_NORMAL)
		} else {
			_ = unix.Fadvise(r.fd, 0, 0, unix.FADV_RANDOM)
			_ = unix.Fadvise(r.fd, off, end-off, unix.FADV_WILLNEED)
		}
		n, err = sys.Reader(r.fd).ReadAt(p, off)
		return err
	})
	return n, err
}

// takeCold removes the blocks of a range from r.cold, and returns their sum.
func (r *reader) takeCold(off, end int64) (bytes int64) {
	for i := off / blockSize; i < min(end/blockSize, int64(len(r.cold))); i++ {
		bytes += r.cold[i]
		r.cold[i] = 0
	}
	return bytes
}

// ShareCPU is called before n bytes at off are copied from or to the page cache. Nothing else interrupts
// such copying, so paced work yields the CPU once for each block.
func ShareCPU(ctx context.Context, off int64, n int) {
	if off%blockSize+int64(n) < blockSize {
		return
	}
	if p := jobOf(ctx).pacer; p != nil && !p.Urgent() {
		sys.YieldCPU()
	}
}

// Write divides n bytes at off into paced requests, and calls write for each. write must return only
// when the disk has the bytes.
func Write(ctx context.Context, off, n int64, write func(off, n int64) error) error {
	j := jobOf(ctx)
	if j.pacer == nil {
		return write(off, n)
	}

	for end := off + n; off < end; off += n {
		size, _ := j.nextRequest()
		n = min(end-off, size-off%blockSize)
		if err := j.do(ctx, &request{direction: writing, bytes: n}, func() error { return write(off, n) }); err != nil {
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
