package disk

import (
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
)

// Synced records the result of an fsync for the broker. An I/O error is a failure of the disk until an
// fsync succeeds. It may be the only sign: Kafka stops writing at the first error, and a file system
// fails as a whole only when it cannot write its metadata.
func (d *Disk) Synced(err error) {
	if err == nil || errors.Is(err, unix.EIO) {
		d.syncFails.Store(err != nil)
	}
}

// Failure returns the error of a disk that rejects writes for a reason other than free space, or nil.
func (d *Disk) Failure() error {
	if d.syncFails.Load() {
		return unix.EIO
	}
	if why := d.Reserve.WhyFull(); d.Reserve.Full() && !linux.NoSpace(why) {
		return why
	}

	// A failed ext4 or btrfs becomes read-only, and XFS shuts down. Each then refuses to open a file for
	// writing. That test writes nothing, and does not block on a frozen disk.
	fd, err := unix.Openat(d.State, backing.LockFile, unix.O_WRONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err == nil {
		_ = unix.Close(fd) // the volume's flock belongs to another descriptor
	}
	if errors.Is(err, unix.EROFS) || errors.Is(err, unix.EIO) {
		return err
	}
	return nil
}
