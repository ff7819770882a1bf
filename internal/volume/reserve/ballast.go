package reserve

import (
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

const largeName = "late"

// ballast is the large reserve file. Its methods are not safe for concurrent use.
type ballast struct {
	dir  int   // -1 if there is no reserve directory
	fd   int   // -1 if there is no file
	size int64 // in bytes, all of them allocated
}

func (b *ballast) exists() bool {
	var st unix.Stat_t
	return b.dir >= 0 && linux.Stat(b.dir, largeName, &st) == nil
}

// open opens the file, or creates an empty file.
func (b *ballast) open() error {
	fd, err := linux.Open(b.dir, largeName, unix.O_RDWR|unix.O_CREAT|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	var st unix.Stat_t
	if err = unix.Fstat(fd, &st); err == nil && st.Blocks*512 < st.Size { // sparse, so not created by tierfs
		st.Size = 0
		err = linux.Retry(func() error { return unix.Ftruncate(fd, 0) })
	}
	if err != nil {
		_ = unix.Close(fd)
		return err
	}
	b.fd = fd
	b.size = st.Size
	return nil
}

func (b *ballast) close() {
	if b.fd >= 0 {
		_ = unix.Close(b.fd)
	}
	b.fd = -1
	b.size = 0
}

func (b *ballast) remove() error {
	defer b.close()
	return linux.Unlink(b.dir, largeName, 0)
}

// grow allocates the file's blocks up to size. It fails unless extra more bytes are available,
// which it leaves free. The file is not synced, because a crash that undoes the allocation loses no
// data.
func (b *ballast) grow(size, extra int64) error {
	err := linux.Fallocate(b.fd, 0, 0, size+extra)
	if err != nil {
		_ = unix.Ftruncate(b.fd, b.size)
		return linux.PathError("fallocate", largeName, err)
	}
	b.size = size
	if extra == 0 {
		return nil
	}
	return linux.PathError("truncate", largeName, linux.Retry(func() error { return unix.Ftruncate(b.fd, size) }))
}

// shrink releases the blocks beyond size, and syncs the file because a file system may not reuse
// the blocks earlier. btrfs rejects a truncation when a quota is exhausted, but never an unlink, so
// shrink then removes the whole file. released is true even if only the fsync failed.
func (b *ballast) shrink(size int64) (released bool, err error) {
	err = linux.Retry(func() error { return unix.Ftruncate(b.fd, size) })
	if errors.Is(err, unix.EDQUOT) {
		return true, b.remove()
	}
	if err != nil {
		return false, err
	}
	b.size = size
	return true, unix.Fsync(b.fd)
}

// probe overwrites an allocated byte. It fails if the disk accepts no writes at all.
func (b *ballast) probe() error {
	if b.size == 0 {
		return nil
	}
	if _, err := linux.Writer(b.fd).WriteAt([]byte{0}, 0); err != nil {
		return err
	}
	return unix.Fdatasync(b.fd)
}
