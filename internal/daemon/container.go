package daemon

import (
	"github.com/tierfs/tierfs/internal/daemon/container"
	"github.com/tierfs/tierfs/metrics/alert"
)

// warnOfRelabeling warns at each new mount of a sidecar if containerd may fail to create the
// broker's container. A nearly empty volume can pass, so the failure may come only at a restart.
func (d *daemon) warnOfRelabeling(mountTable string) {
	if !d.cfg.Mount.Sidecar || d.takeover {
		return
	}

	relabels, err := container.Relabels(mountTable, d.cfg.Mount.Mountpoint)
	if err != nil {
		d.log.Warn("cannot check whether containerd relabels the volume for SELinux", "err", err)
		return
	}
	if relabels {
		d.log.Warn("containerd uses SELinux on this node: unless the volume is a hostPath, relabeling the mount can keep the broker's "+
			"container from being created, now or at a restart; docs/kubernetes.md#requirements has the remedy", alert.Event())
	}
}

// killEarlyBroker kills a broker that was restarted before the new mount of a sidecar was in place.
// It runs before the control socket responds, so it spares a broker that waits for `tierfs status`.
func (d *daemon) killEarlyBroker() {
	if !d.cfg.Mount.Sidecar || d.takeover {
		return
	}
	pod, err := container.PodOf(d.env.Environ)
	if err == nil {
		err = pod.StopBroker(0, d.log)
	}
	if err != nil {
		d.log.Error("cannot stop a broker that started before the mount; restart it", "err", err, alert.Event())
	}
}
