package mountinfo

import (
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// This file recognizes and removes a tierfs mount that has lost its daemon and its
// supervisor.

// removeTimeout is how long Remove waits for a mount to respond. A dead mount fails at once.
const removeTimeout = 2 * time.Second

// State is the state of a FUSE mount.
type State int

const (
	Served State = iota // a daemon responds
	Dead                // the kernel has closed the connection
	Hung                // the connection is open, but no response has arrived in time
)

// Probe returns the state of the mount on point.
func Probe(point string, timeout time.Duration) State {
	return probe(func(st *unix.Statfs_t) error { return unix.Statfs(point, st) }, timeout)
}

// probe calls statfs, which the kernel always forwards to the daemon. The call cannot be canceled, so
// for a hung mount its goroutine ends only when the daemon responds or dies.
func probe(statfs func(*unix.Statfs_t) error, timeout time.Duration) State {
	result := make(chan error, 1)
	go func() { result <- statfs(new(unix.Statfs_t)) }()
	select {
	case err := <-result:
		if errors.Is(err, unix.ENOTCONN) || errors.Is(err, unix.ECONNABORTED) {
			return Dead
		}
		return Served // any other error comes from a running daemon
	case <-time.After(timeout):
		return Hung
	}
}

// IsDead reports whether the mount on dir is dead.
func IsDead(dir string) bool { return Probe(dir, removeTimeout) == Dead }

// Abort closes the connection of the tierfs mount on dir, if there is one. System calls that wait for
// the mount then fail.
func Abort(dir string) error {
	m, ok, err := At(dir)
	if !ok || m.Type != FSType {
		return err
	}

	// MNT_FORCE aborts the FUSE connection even if the mount is in use, so EBUSY is expected.
	err = unix.Unmount(m.Point, unix.MNT_FORCE|unix.UMOUNT_NOFOLLOW)
	if err != nil && err != unix.EBUSY {
		return fmt.Errorf("force the unmount of %s: %w", m.Point, err)
	}
	return nil
}

// Remove detaches the tierfs mount on dir if it is dead. It tests and detaches the mount through one
// descriptor, so it never detaches a mount that has replaced the dead one in the meantime.
func Remove(dir string) (removed bool, err error) {
	m, ok, err := At(dir)
	if !ok || m.Type != FSType {
		return false, err
	}
	fd, err := unix.Open(m.Point, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return false, fmt.Errorf("open %s: %w", m.Point, err)
	}
	defer unix.Close(fd)
	if probe(func(st *unix.Statfs_t) error { return unix.Fstatfs(fd, st) }, removeTimeout) != Dead {
		return false, nil
	}
	err = unix.Unmount(fmt.Sprintf("/proc/self/fd/%d", fd), unix.MNT_DETACH)
	if err == nil {
		return true, nil
	}
	if now, _, failed := At(m.Point); failed == nil && now != m { // another process has detached it
		return true, nil
	}
	return false, fmt.Errorf("detach the dead mount on %s: %w", m.Point, err)
}
