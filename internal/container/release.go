package container

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/mountinfo"
)

const (
	// unmountGrace is how long Release lets the pod's tierfs unmount. After the pod's grace period,
	// the kubelet leaves only two seconds between SIGTERM and SIGKILL.
	unmountGrace = time.Second
	// statfsTimeout is how long a mount may take to respond. A dead mount fails at once.
	statfsTimeout = 2 * time.Second
)

// Release ends the pod's use of its log directories, so that the node can unmount their volumes. It
// stops what remains of the pod's broker and tierfs, and removes dead mounts. A mount that another
// pod serves stays in place.
func (p Pod) Release(dirs []string, log *slog.Logger) error {
	err := errors.Join(p.StopBroker(0, log), stop(PodVariable+"="+string(p), unmountGrace, log))
	for _, dir := range dirs {
		removed, failed := RemoveDeadMount(dir)
		if removed {
			log.Warn("removed a dead tierfs mount", "mountpoint", dir)
		}
		err = errors.Join(err, failed)
	}
	return err
}

// RemoveDeadMount detaches the tierfs mount on dir if it has lost its daemon and its supervisor. It
// tests and detaches the mount through one descriptor, so it never detaches a mount that has
// replaced the dead one in the meantime.
func RemoveDeadMount(dir string) (removed bool, err error) {
	m, ok, err := mountinfo.At(dir)
	if !ok || m.Type != mountinfo.FSType {
		return false, err
	}
	fd, err := unix.Open(m.Point, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return false, fmt.Errorf("open %s: %w", m.Point, err)
	}
	defer unix.Close(fd)
	if !isDead(fd) {
		return false, nil
	}
	err = unix.Unmount(fmt.Sprintf("/proc/self/fd/%d", fd), unix.MNT_DETACH)
	if err == nil {
		return true, nil
	}
	if now, _, failed := mountinfo.At(m.Point); failed == nil && now != m { // another process has detached it
		return true, nil
	}
	return false, fmt.Errorf("detach the dead mount on %s: %w", m.Point, err)
}

// isDead reports whether the kernel has closed the FUSE connection of a mount.
func isDead(fd int) bool {
	result := make(chan error, 1)
	go func() { result <- unix.Fstatfs(fd, new(unix.Statfs_t)) }()
	select {
	case err := <-result:
		return errors.Is(err, unix.ENOTCONN) || errors.Is(err, unix.ECONNABORTED)
	case <-time.After(statfsTimeout): // the goroutine ends when the daemon responds or dies
		return false
	}
}
