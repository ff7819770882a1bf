package process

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
