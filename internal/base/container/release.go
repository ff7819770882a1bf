package container

import (
	"errors"
	"log/slog"
	"time"

	"github.com/tierfs/tierfs/internal/base/deadmount"
)

// unmountGrace is how long Release lets the pod's tierfs unmount. After the pod's grace period, the
// kubelet leaves only two seconds between SIGTERM and SIGKILL.
const unmountGrace = time.Second

// Release ends the pod's use of its log directories, so that the node can unmount their volumes. It
// stops what remains of the pod's broker and tierfs, and removes dead mounts. A mount that another
// pod serves stays in place.
func (p Pod) Release(dirs []string, log *slog.Logger) error {
	err := errors.Join(p.StopBroker(0, log), stop(PodVariable+"="+string(p), unmountGrace, log))
	for _, dir := range dirs {
		removed, failed := deadmount.Remove(dir)
		if removed {
			log.Warn("removed a dead tierfs mount", "mountpoint", dir)
		}
		err = errors.Join(err, failed)
	}
	return err
}
