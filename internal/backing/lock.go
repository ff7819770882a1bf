package backing

import (
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// ErrServed reports that another tierfs process serves the backing directory.
var ErrServed = errors.New("another tierfs process is already serving this directory")

// Lock acquires the lock of a backing directory. Closing the returned descriptor releases it. Lock
// fails with [ErrServed] if another process holds the lock, and with fs.ErrNotExist if .tierfs does
// not exist.
func Lock(root int) (fd int, err error) {
	fd, err = linux.Open(root, StateDir+"/"+LockFile, unix.O_CREAT|unix.O_RDWR|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return -1, err
	}
	return TakeLock(fd)
}

// TakeLock is like [Lock], but takes a descriptor of the lock file. It closes the descriptor on
// failure.
func TakeLock(fd int) (int, error) {
	err := linux.Retry(func() error { return unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB) })
	if err == nil {
		return fd, nil
	}
	_ = unix.Close(fd) // not locked
	if errors.Is(err, unix.EWOULDBLOCK) {
		return -1, ErrServed
	}
	return -1, linux.PathError("lock", StateDir+"/"+LockFile, err)
}
