package backing

import (
	"errors"
	"io/fs"
	"path"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// Iggy ignores the guard in the root, and its container runs as root, so a restricted directory
// does not stop it either. However, Iggy removes a directory at each startup, and exits if that
// fails ([layout.Broker.WipedDir]). tierfs therefore puts an immutable file, the wipe guard, into
// that directory. Not even root can remove the file without clearing the attribute first. Through
// the mount, the file is invisible and is removed together with the directory.

// WipeGuard is the file name of the wipe guard.
const WipeGuard = ".tierfs-mount-first"

const immutable = 0x10 // FS_IMMUTABLE_FL

const wipeGuardText = `This file keeps Iggy from starting while tierfs is not mounted: the old segments are only in the object store.
Run "tierfs mount" first. To remove the file all the same: chattr -i FILE
`

// ErrMutableGuard reports that the wipe guard exists but is not immutable, so it does not stop the
// broker.
var ErrMutableGuard = errors.New("cannot make " + WipeGuard + " immutable: that needs CAP_LINUX_IMMUTABLE and a file system with this attribute")

// CreateWipeGuard creates the wipe guard in the directory that is open as dir. It makes an existing
// file immutable again, because copies lose the attribute. It fails with [ErrMutableGuard] if the
// attribute cannot be set.
func CreateWipeGuard(dir int) error {
	_, err := setImmutable(dir, true)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := durable.WriteFile(dir, WipeGuard, []byte(wipeGuardText), 0o644); err != nil {
		return err
	}
	_, err = setImmutable(dir, true)
	return err
}

// RepairWipeGuard makes the wipe guard of a backing directory immutable again, and reports whether
// it had lost the attribute. It does nothing if there is no wipe guard or the attribute cannot be
// set.
func RepairWipeGuard(root int) (repaired bool, err error) {
	err = inWipedDir(root, func(dir int) (err error) {
		repaired, err = setImmutable(dir, true)
		return err
	})
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrMutableGuard) {
		err = nil
	}
	return repaired, err
}

// HasWipeGuard reports whether a backing directory has a wipe guard, immutable or not.
func HasWipeGuard(root int) bool {
	found := false
	err := inWipedDir(root, func(dir int) error {
		found = linux.Stat(dir, WipeGuard, new(unix.Stat_t)) == nil
		return nil
	})
	return err == nil && found
}

// RemoveWipeGuard removes the wipe guard from dir. A missing file is not an error.
func RemoveWipeGuard(dir int) error {
	_, err := setImmutable(dir, false)
	if err == nil || errors.Is(err, ErrMutableGuard) {
		err = linux.Unlink(dir, WipeGuard, 0)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// setImmutable sets or clears the immutable attribute of the wipe guard, and reports whether the
// attribute changed.
func setImmutable(dir int, on bool) (changed bool, err error) {
	fd, err := linux.Open(dir, WipeGuard, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return false, err
	}
	defer unix.Close(fd)
	flags, err := unix.IoctlGetInt(fd, unix.FS_IOC_GETFLAGS)
	if err == nil && (flags&immutable != 0) != on {
		err = unix.IoctlSetPointerInt(fd, unix.FS_IOC_SETFLAGS, flags^immutable)
		changed = err == nil
	}
	for _, cannot := range []error{unix.ENOTTY, unix.EOPNOTSUPP, unix.EINVAL, unix.EPERM} {
		if errors.Is(err, cannot) {
			return false, ErrMutableGuard
		}
	}
	return changed, linux.PathError("set attributes", WipeGuard, err)
}

// inWipedDir calls do with the directory that the broker removes at each startup, if it exists.
func inWipedDir(root int, do func(dir int) error) error {
	for _, b := range layout.Brokers() {
		if b.WipedDir() == "" {
			continue
		}
		dir, err := openDir(root, path.Join(".", b.WipedDir()))
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
			continue
		}
		if err != nil {
			return err
		}
		err = do(dir)
		_ = unix.Close(dir)
		if err != nil {
			return err
		}
	}
	return nil
}

// createWipeGuardIfNeeded creates the wipe guard if the broker needs it.
func createWipeGuardIfNeeded(root int) error {
	if broker, err := BrokerOf(root, "", 0); err != nil || broker == nil || broker.WipedDir() == "" {
		return err
	}
	if err := inWipedDir(root, CreateWipeGuard); !errors.Is(err, ErrMutableGuard) {
		return err
	}
	return nil // the mount works without it, and warns at each startup of the broker
}
