package chunkfile

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

const (
	chunksDir  = "chunks"
	accessFile = "access"
	partSuffix = ".part"
	tagFile    = "CACHEDIR.TAG"
	// tagText tells backup programs to skip the directory (https://bford.info/cachedir/).
	tagText = "Signature: 8a477f597d28d172789f06886806bc55\n# This directory holds copies of objects that tierfs can fetch again.\n"
)

// Dir is the cache directory. All paths are relative to its descriptor. Errors name the operation
// and the file. Its methods are safe for concurrent use.
type Dir struct {
	fd      int
	log     *slog.Logger
	scratch sync.Pool // *[BlockSize]byte

	toDisk      atomic.Int64 // bytes in files being written
	filesToDisk atomic.Int64 // the number of those files
}

// NewDir returns the cache directory with the descriptor fd, which the caller keeps open.
func NewDir(fd int, log *slog.Logger) *Dir {
	return &Dir{fd: fd, log: log, scratch: sync.Pool{New: func() any { return new([BlockSize]byte) }}}
}

func (d *Dir) openPath(path string, flags int) (int, error) {
	return linux.Open(d.fd, path, flags, 0o600)
}

// create creates a new file, and its directories if they are missing. It retries because another
// goroutine may be removing the directories concurrently.
func (d *Dir) create(dir, name string) (fd int, err error) {
	object := chunksDir + "/" + dir
	for range 10 {
		fd, err = d.openPath(object+"/"+name, unix.O_RDWR|unix.O_CREAT|unix.O_EXCL)
		if !errors.Is(err, unix.ENOENT) {
			return fd, err
		}
		for _, p := range []string{chunksDir, object} {
			err := linux.Mkdir(d.fd, p, 0o700)
			if err != nil && !errors.Is(err, unix.EEXIST) && !errors.Is(err, unix.ENOENT) {
				return -1, err
			}
		}
	}
	return fd, err
}

// Write creates a file with the given block checksums, and returns it open. writeData must write the
// object's bytes to fd at off. If the process dies meanwhile, the next startup removes the remains.
func (d *Dir) Write(id ID, sums []uint64, writeData func(fd int, off int64) error) (*File, error) {
	h := header{object: id.Object, start: id.Start, length: id.length(), nonce: id.Nonce, sums: sums}
	fd, err := d.create(id.Dir, id.Name()+partSuffix)
	if err != nil {
		return nil, err
	}
	path := id.path()
	b := h.marshal()
	if err = writeData(fd, int64(len(b))+id.Start%BlockSize); err == nil {
		err = Pwrite(fd, b, 0)
	}
	if err == nil {
		err = linux.Rename(d.fd, path+partSuffix, d.fd, path, 0)
	}
	if err != nil {
		unix.Close(fd)
		linux.Unlink(d.fd, path+partSuffix, 0)
		return nil, fmt.Errorf("write %s: %w", path, err)
	}
	return &File{fd: fd, start: id.Start, end: id.End, Sums: h.sums, scratch: &d.scratch}, nil
}

// Open opens a file and checks that its content matches id. sums are its block checksums, or nil if they
// are unknown. The file is read through the page cache, because O_DIRECT had less than half the
// throughput, and larger values of mount.read_ahead made no reliable difference.
func (d *Dir) Open(id ID, sums []uint64) (*File, error) {
	path := id.path()
	fd, err := d.openPath(path, unix.O_RDONLY)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	f := &File{fd: fd, start: id.Start, end: id.End, Sums: sums, scratch: &d.scratch}
	if err := f.check(id); err != nil {
		f.Close()
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return f, nil
}

// Unlink removes a chunk file. It is not an error if the file no longer exists or has been replaced
// by something else.
func (d *Dir) Unlink(dir, name string) error {
	path := chunksDir + "/" + dir + "/" + name
	err := linux.Unlink(d.fd, path, 0)
	if errors.Is(err, unix.EISDIR) {
		err = linux.Unlink(d.fd, path, unix.AT_REMOVEDIR)
		if errors.Is(err, unix.ENOTEMPTY) {
			return nil
		}
	}
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) {
		return nil
	}
	return err
}

// Rmdir removes an object's directory if it is empty.
func (d *Dir) Rmdir(dir string) {
	linux.Unlink(d.fd, chunksDir+"/"+dir, unix.AT_REMOVEDIR)
}

// Tag marks the directory as a cache for backup programs.
func (d *Dir) Tag() error {
	fd, err := d.openPath(tagFile, os.O_WRONLY|unix.O_CREAT|unix.O_EXCL)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return Pwrite(fd, []byte(tagText), 0)
}

// Preload makes the kernel read a file. sendfile(2) to /dev/null copies nothing and, unlike
// POSIX_FADV_WILLNEED, allocates large folios. Errors are left for the reader of the file to
// discover.
func (d *Dir) Preload(id ID) {
	fd, err := d.openPath(id.path(), unix.O_RDONLY|unix.O_NONBLOCK)
	if err != nil {
		return
	}
	defer unix.Close(fd)
	null, err := unix.Open(os.DevNull, unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	defer unix.Close(null)
	_, _ = unix.Sendfile(null, fd, nil, int(Size(id.Start, id.length())))
}
