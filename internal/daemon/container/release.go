package container

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

const (
	// unmountGrace is how long Release lets the pod's tierfs unmount. After the pod's grace period, the
	// kubelet leaves only two seconds between SIGTERM and SIGKILL.
	unmountGrace = time.Second
	// probeInterval is how often Release checks the mounts while the broker shuts down.
	probeInterval = 100 * time.Millisecond
)

// StandbyAddress returns the socket at which the pod's release container keeps the mount on dir. The
// containers of a pod share their abstract sockets. It does not access dir, whose mount may hang.
func (p Pod) StandbyAddress(dir string) string {
	return fmt.Sprintf("@tierfs-standby-%x", sha256.Sum256([]byte(string(p)+"\x00"+filepath.Clean(dir))))
}

// Release ends the pod's use of its log directories, so that the node can unmount their volumes. It
// waits for the broker's shutdown, unless a mount is dead. It then stops what remains of the pod's broker
// and tierfs, and removes dead mounts. A mount that another pod serves stays in place.
func (p Pod) Release(dirs []string, log *slog.Logger) error {
	for !p.awaitBroker(probeInterval) {
		if slices.ContainsFunc(dirs, mountinfo.IsDead) {
			break
		}
	}

	err := errors.Join(p.StopBroker(0, log), stop(PodVariable+"="+string(p), unmountGrace, log))
	for _, dir := range dirs {
		removed, failed := mountinfo.Remove(dir)
		if removed {
			log.Warn("removed a dead tierfs mount", "mountpoint", dir)
		}
		err = errors.Join(err, failed)
	}
	return err
}
