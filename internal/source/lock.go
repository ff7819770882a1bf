package source

import (
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/sys"
)

// ErrServed: a tierfs serves the source.
var ErrServed = errors.New("another tierfs process is already serving this directory")

// Lock takes the lock of a source that nobody serves; closing the descriptor gives it back. It fails with [ErrServed], or with
// fs.ErrNotExist where there is no directory .tierfs. root is a descriptor of the source's directory below.
func Lock(root int) (fd int, err error) {
	fd, err = sys.Open(root, StateDir+"/"+LockFile, unix.O_CREAT|unix.O_RDWR|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return -1, err
	}
	return TakeLock(fd)
}

// TakeLock is [Lock] for a descriptor of the lock's file, which it closes if it fails.
func TakeLock(fd int) (int, error) {
	err := sys.Retry(func() error { return unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB) })
	if err == nil {
		return fd, nil
	}
	_ = unix.Close(fd) // not locked
	if errors.Is(err, unix.EWOULDBLOCK) {
		return -1, ErrServed
	}
	return -1, sys.PathError("lock", StateDir+"/"+LockFile, err)
}
