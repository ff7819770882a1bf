package daemon

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs"
	"github.com/tierfs/tierfs/fs/pagecache"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/linux"
)

// unmounter ends a mount that no process uses.
type unmounter struct {
	mountpoint string
	server     *fs.Server
	flushers   []*pagecache.Flusher

	finished chan struct{} // closed when result is set
	result   admin.UnmountResult
}

// finish publishes the result of the unmount. The daemon calls it once, before it closes its sockets.
func (u *unmounter) finish(result admin.UnmountResult) {
	u.result = result
	close(u.finished)
}

// Unmount implements admin.Daemon.
func (u *unmounter) Unmount() (admin.UnmountResult, error) {
	if err := u.detach(); err != nil {
		return admin.UnmountResult{}, err
	}
	<-u.finished
	return u.result, nil
}

// detach unmounts the file system, and does not wait for the daemon's shutdown.
func (u *unmounter) detach() error {
	for _, f := range u.flushers {
		f.Pause()
		defer f.Resume()
	}
	err := u.server.Unmount()
	if !errors.Is(err, unix.EBUSY) {
		return err
	}
	return busyError(u.mountpoint, u.server.Device(), err)
}

// busyError returns an error that names the process or mount that keeps a mount busy. device is the
// mount's device number, and err is the error of the failed unmount.
func busyError(point, device string, err error) error {
	if u, found, scanErr := linux.OpenersOnDevice(device); scanErr == nil && found {
		return fmt.Errorf("%s: %w: %s open; stop that process first", point, admin.ErrBusy, u)
	}
	copied, ok := errors.AsType[*fs.CopyError](err)
	switch {
	case !ok:
		return fmt.Errorf("%s: %w by a process that tierfs cannot see, or by another mount (%w)", point, admin.ErrBusy, err)
	case copied.PID == 0:
		return fmt.Errorf("%s: %w: it is also mounted at %s; unmount that first", point, admin.ErrBusy, copied.Point)
	}
	return fmt.Errorf("%s: %w: process %d (%s) has a copy of the mount at %s, in a mount namespace of its own; stop that process first",
		point, admin.ErrBusy, copied.PID, linux.CommandOf(copied.PID), copied.Point)
}
