package fs

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/mountinfo"
)

const (
	// endGrace is how long the server may take to end after the unmount.
	endGrace = 5 * time.Second

	// copyGrace is how long the kernel may take to end the session after its last mount is gone. If it takes longer, there is another mount of it.
	copyGrace = 200 * time.Millisecond

	// busyGrace is how long Unmount tries again while the mount is busy. The kernel releases a file a little after its last close, and a forked
	// process has its parent's descriptors until it executes another program.
	busyGrace = time.Second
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

// Unmount detaches the mount if nobody uses it. While somebody does, it fails after a second with an error that wraps EBUSY, and the server goes on.
// The same holds if another mount covers this one, and if this one is also mounted elsewhere ([CopyError]): by a bind mount, or in another mount
// namespace. The mount stays in place then, so that a restarted broker finds it. If the mount is gone already, that is no error.
func (s *Server) Unmount() error {
	detached, err := s.detach()
	for deadline := time.Now().Add(busyGrace); errors.Is(err, unix.EBUSY) && time.Now().Before(deadline); detached, err = s.detach() {
		time.Sleep(busyGrace / 100)
	}
	if err == nil && detached {
		err = s.putBack()
	}
	if err != nil {
		return fmt.Errorf("unmount %s: %w", s.mountpoint, err)
	}
	grace := time.NewTimer(endGrace)
	defer grace.Stop()
	select {
	case <-s.done:
		return nil
	case <-grace.C:
		return fmt.Errorf("it was unmounted from %s, but is still mounted elsewhere: %w", s.mountpoint, unix.EBUSY)
	}
}

// detach unmounts the mount from its mount point. detached is false if the mount was gone before.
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
	case at < 0 && s.name != "": // somebody else has unmounted it
		return false, nil
	case s.name != "" && at != len(on)-1:
		return false, fmt.Errorf("%s is mounted over it: %w", on[len(on)-1].Type, unix.EBUSY)
	}
	if at >= 0 {
		if c, left, err := mountinfo.Left(on[at]); err == nil && left { // putBack finds copies that this process cannot see
			return false, &CopyError{c}
		}
	}
	err = unix.Unmount(s.mountpoint, unix.UMOUNT_NOFOLLOW)
	return err == nil, err
}

// putBack mounts again after detach if the kernel does not end the session: there is another mount of it, which this process cannot see.
func (s *Server) putBack() error {
	ends := time.NewTimer(copyGrace)
	defer ends.Stop()
	select {
	case <-s.fs.base.Done():
		return nil
	case <-ends.C:
	}
	err := attach(s.device.fd, s.source, s.mountpoint)
	select {
	case <-s.fs.base.Done(): // it has ended meanwhile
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
