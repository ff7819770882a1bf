package disk

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
)

// LockFD returns the locked descriptor of .tierfs/lock, which belongs to the volume. A process that
// has a duplicate of it keeps the lock even if this process dies, and can pass the lock to a
// successor (see Options.Lock).
func (d *Disk) LockFD() int { return d.lock }

// takeLock locks .tierfs/lock. If inherited is not 0, it verifies that this descriptor refers to
// the lock file, and locks a duplicate of it.
func takeLock(base, inherited int) (fd int, err error) {
	if inherited > 0 {
		fd, err = dupInheritedLock(base, inherited)
	} else {
		fd, err = linux.Open(base, backing.LockFile, unix.O_CREAT|unix.O_RDWR, 0o600)
	}
	if err != nil {
		return -1, fmt.Errorf("open %s/%s: %w", backing.StateDir, backing.LockFile, err)
	}
	return backing.TakeLock(fd)
}

// dupInheritedLock duplicates an inherited descriptor after verifying that it refers to the
// volume's lock file.
func dupInheritedLock(base, inherited int) (int, error) {
	var own, want unix.Stat_t
	if err := unix.Fstat(inherited, &own); err != nil {
		return -1, fmt.Errorf("inherited descriptor %d: %w", inherited, err)
	}
	if err := linux.Stat(base, backing.LockFile, &want); err != nil {
		return -1, err
	}
	if own.Dev != want.Dev || own.Ino != want.Ino {
		return -1, fmt.Errorf("inherited descriptor %d refers to a different file", inherited)
	}
	return unix.FcntlInt(uintptr(inherited), unix.F_DUPFD_CLOEXEC, 0)
}
