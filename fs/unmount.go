package fs

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

const (
	// stopTimeout is how long the server may take to stop after the unmount.
	stopTimeout = 5 * time.Second

	// sessionEndTimeout is how long the kernel may take to end the session after the last unmount.
	// If it takes longer, the file system is still mounted elsewhere.
	sessionEndTimeout = 200 * time.Millisecond

	// busyTimeout is how long Unmount retries while the mount is busy. The kernel releases a file
	// shortly after its last close, and a forked process has its parent's descriptors until it
	// calls exec.
	busyTimeout = time.Second
)

// A CopyError means that the mount is also mounted elsewhere. It wraps EBUSY.
type CopyError struct{ mountinfo.Copy }

func (e *CopyError) Error() string {
	if e.PID == 0 {
		return "it is also mounted at " + e.Point
	}
	return fmt.Sprintf("process %d has a copy of it at %s, in a mount namespace of its own", e.PID, e.Point)
}

// Unwrap returns EBUSY, the error of umount(2) for a mount in use.
func (e *CopyError) Unwrap() error { return unix.EBUSY }

// Unmount unmounts the file system if it is not in use. If it is in use, Unmount fails after a
// second with an error that wraps EBUSY, and the server keeps running. The same happens if another
// mount covers this mount, or if the file system is also mounted elsewhere ([CopyError]), by a bind
// mount or in another mount namespace. The mount then stays in place, so that a restarted broker
// finds it. It is not an error if the file system has already been unmounted.
func (s *Server) Unmount() error {
	detached, err := s.detach()
	deadline := time.Now().Add(busyTimeout)
	for errors.Is(err, unix.EBUSY) && time.Now().Before(deadline) {
		time.Sleep(busyTimeout / 100)
		detached, err = s.detach()
	}
	if err == nil && detached {
		err = s.reattach()
	}
	if err != nil {
		return fmt.Errorf("unmount %s: %w", s.mountpoint, err)
	}
	timeout := time.NewTimer(stopTimeout)
	defer timeout.Stop()
	select {
	case <-s.done:
		return nil
	case <-timeout.C:
		return fmt.Errorf("it was unmounted from %s, but is still mounted elsewhere: %w", s.mountpoint, unix.EBUSY)
	}
}

// detach unmounts the file system from its mount point. detached is false if it was already
// unmounted.
func (s *Server) detach() (detached bool, err error) {
	select {
	case <-s.done:
		return false, nil
	default:
	}
	on, err := mountinfo.Stack(s.mountpoint)
	if err != nil {
		return false, err
	}
	at := slices.IndexFunc(on, func(m mountinfo.Mount) bool { return m.Device == s.name })
	switch {
	case at < 0 && s.name != "": // another process has unmounted it
		return false, nil
	case s.name != "" && at != len(on)-1:
		return false, fmt.Errorf("%s is mounted over it: %w", on[len(on)-1].Type, unix.EBUSY)
	}
	if at >= 0 {
		// reattach detects the copies that this process cannot see
		if c, left, err := mountinfo.RemainingCopy(on[at]); err == nil && left {
			return false, &CopyError{c}
		}
	}
	err = unix.Unmount(s.mountpoint, unix.UMOUNT_NOFOLLOW)
	return err == nil, err
}

// reattach mounts the file system again if the kernel does not end the session after detach. That
// means that there is another mount, which this process cannot see.
func (s *Server) reattach() error {
	ends := time.NewTimer(sessionEndTimeout)
	defer ends.Stop()
	select {
	case <-s.fs.conn.base.Done():
		return nil
	case <-ends.C:
	}
	err := attach(s.device.FD(), s.fsName, s.mountpoint)
	select {
	case <-s.fs.conn.base.Done(): // the session has ended in the meantime
		return nil
	default:
	}
	if errors.Is(err, unix.ENOTCONN) { // the kernel has ended the session, and the server is about to notice
		return nil
	}
	if err != nil {
		return fmt.Errorf("it is still mounted elsewhere, and cannot be reattached to its mount point: %w", errors.Join(unix.EBUSY, err))
	}
	return fmt.Errorf("it is also mounted in a place that tierfs cannot see: %w", unix.EBUSY)
}
