package linux

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// Retry repeats a system call while it fails with EINTR.
func Retry(call func() error) error {
	for {
		if err := call(); err != unix.EINTR {
			return err
		}
	}
}

// PathError wraps err with the operation and the file name. It returns nil if err is nil.
func PathError(op, name string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: name, Err: err}
}

// Link creates a hard link to an open inode.
func Link(fd, dir int, name string) error {
	return PathError("link", name, Retry(func() error { return unix.Linkat(fd, "", dir, name, unix.AT_EMPTY_PATH) }))
}

// Fallocate is fallocate(2). On older kernels, such as 6.1, any signal interrupts that call on a memfd
// or a tmpfs, despite SA_RESTART.
func Fallocate(fd int, mode uint32, off, length int64) error {
	return Retry(func() error { return unix.Fallocate(fd, mode, off, length) })
}

// Names lists a directory without "." and "..", in no particular order.
func Names(dir int) ([]string, error) {
	f, err := reopen(dir)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Readdirnames(-1)
}

// Entries is like Names, but includes the file types.
func Entries(dir int) ([]os.DirEntry, error) {
	f, err := reopen(dir)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.ReadDir(-1)
}

// reopen opens a directory again, to obtain a private read position.
func reopen(dir int) (*os.File, error) {
	fd, err := Open(dir, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), fmt.Sprintf("/proc/self/fd/%d", fd)), nil
}

// Reader reads a file descriptor at offsets. It is safe for concurrent use.
type Reader int

// ReadAt implements io.ReaderAt.
func (r Reader) ReadAt(p []byte, off int64) (int, error) {
	done := 0
	for done < len(p) {
		n, err := unix.Pread(int(r), p[done:], off+int64(done))
		switch {
		case err == unix.EINTR:
			continue
		case err != nil:
			return done, PathError("read", "", err)
		case n == 0:
			return done, io.EOF
		}
		done += n
	}
	return done, nil
}

// Writer writes a file descriptor at offsets. It is safe for concurrent use.
type Writer int

// WriteAt implements io.WriterAt.
func (w Writer) WriteAt(p []byte, off int64) (int, error) {
	done := 0
	for done < len(p) {
		n, err := unix.Pwrite(int(w), p[done:], off+int64(done))
		switch {
		case err == unix.EINTR:
			continue
		case err != nil:
			return done, PathError("write", "", err)
		case n == 0:
			return done, PathError("write", "", unix.EIO)
		}
		done += n
	}
	return done, nil
}

// WithContext returns a reader that fails with the context's error once ctx ends.
func WithContext(ctx context.Context, r io.Reader) io.Reader { return &contextReader{ctx, r} }

type contextReader struct {
	ctx context.Context
	r   io.Reader
}

func (r *contextReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.r.Read(p)
}

// Times is a file's access time and modification time.
type Times [2]unix.Timespec

// TimesOf returns the timestamps in st.
func TimesOf(st *unix.Stat_t) Times { return Times{st.Atim, st.Mtim} }

// SetTimes sets the timestamps of an open file.
func SetTimes(fd int, t Times) error {
	return PathError("utimes", "", Retry(func() error {
		return unix.UtimesNanoAt(unix.AT_FDCWD, fmt.Sprintf("/proc/self/fd/%d", fd), t[:], 0)
	}))
}

// Exists reports whether dir has an entry of that name. Only ENOENT counts as absent: code that
// deletes or repairs must not act on a file that it could not inspect.
func Exists(dir int, name string) (bool, error) {
	err := Stat(dir, name, new(unix.Stat_t))
	if errors.Is(err, unix.ENOENT) {
		return false, nil
	}
	return err == nil, err
}

// UnknownBirth is the birth of an inode that is missing, or whose file system records none.
const UnknownBirth = math.MinInt64

// Birth returns the time at which the kernel created an inode, in nanoseconds. Unlike the mtime, which
// Kafka's cleaner copies from its input, no program can set it. An empty name means dir itself.
func Birth(dir int, name string) int64 {
	var st unix.Statx_t
	err := unix.Statx(dir, name, unix.AT_EMPTY_PATH|unix.AT_SYMLINK_NOFOLLOW, unix.STATX_BTIME, &st)
	if err != nil || st.Mask&unix.STATX_BTIME == 0 {
		return UnknownBirth
	}
	return st.Btime.Sec*1e9 + int64(st.Btime.Nsec)
}
