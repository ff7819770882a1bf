package daemon

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/container"
	"github.com/tierfs/tierfs/internal/daemon/preflight"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/alert"
)

// brokerGracePeriod is how long a broker that has lost its mount may take to shut down.
const brokerGracePeriod = 30 * time.Second

// standbyAddress returns where the pod's release container keeps the mount of a sidecar, or "".
func standbyAddress(c *config.Config, environ []string) string {
	pod, err := container.PodOf(environ)
	if err != nil || !c.Mount.Sidecar {
		return ""
	}
	return pod.StandbyAddress(cmp.Or(c.Mount.Mountpoint, c.Mount.Source))
}

// takeFromStandby returns the descriptors of the mount that the previous sidecar container has left, or
// nil. It resolves no path, because a path into that mount would hang.
func (p *process) takeFromStandby(in config.Input) map[string]*os.File {
	c, err := settings.Load(in)
	if err != nil { // the new mount reports the error
		return nil
	}

	address := standbyAddress(c, p.Environ)
	if address == "" {
		return nil
	}
	return supervisor.TakeFromStandby(address)
}

// prepareSidecar runs before the mount of a sidecar container. It stops a broker that has outlived
// the previous mount, because Kafka with several log directories would continue without this one.
func prepareSidecar(c *config.Config, environ []string, log *slog.Logger) error {
	pod, err := container.PodOf(environ)
	if err != nil {
		return human.Usage(err)
	}
	if slices.Contains(environ, container.BrokerVariable+"="+string(pod)) { // tierfs would stop itself
		return human.Usage(fmt.Errorf("%s is set for tierfs; set it only in the broker's container", container.BrokerVariable))
	}
	if err := container.Check(c.Mount.Mountpoint); err != nil {
		return err
	}
	if err := preflight.CheckNotServed(c.Mount.Mountpoint); err != nil {
		return err
	}
	if err := pod.StopBroker(brokerGracePeriod, log); err != nil {
		return err
	}
	return container.MakeDir(c.Mount.Source)
}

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
	pod, err := container.PodOf(d.options.Environ)
	if err == nil {
		err = pod.StopBroker(0, d.log)
	}
	if err != nil {
		d.log.Error("cannot stop a broker that started before the mount; restart it", "err", err, alert.Event())
	}
}
