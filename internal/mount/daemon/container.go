package daemon

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/base/alert"
	"github.com/tierfs/tierfs/internal/base/container"
	"github.com/tierfs/tierfs/internal/base/exitcode"
	"github.com/tierfs/tierfs/internal/mount/preflight"
)

const (
	// brokerGrace is how long a broker that has lost its mount may take to shut down.
	brokerGrace = 30 * time.Second
	// settingsCheckInterval is the time between two checks of a sidecar's settings.
	settingsCheckInterval = 2 * time.Second
	// settingsRetryChecks is the number of checks after which a failed reload is repeated.
	settingsRetryChecks = 30
)

// prepareSidecar runs before the mount of a sidecar container. It stops a broker that has outlived
// the previous mount, because Kafka with several log directories would continue without this one.
func prepareSidecar(c *config.Config, environ []string, log *slog.Logger) error {
	pod, err := container.PodOf(environ)
	if err != nil {
		return exitcode.Usage(err)
	}
	if slices.Contains(environ, container.BrokerVariable+"="+string(pod)) { // tierfs would stop itself
		return exitcode.Usage(fmt.Errorf("%s is set for tierfs; set it only in the broker's container", container.BrokerVariable))
	}
	if err := container.Check(c.Mount.Mountpoint); err != nil {
		return err
	}
	if err := preflight.CheckNotServed(c.Mount.Mountpoint); err != nil {
		return err
	}
	if err := pod.StopBroker(brokerGrace, log); err != nil {
		return err
	}
	return container.MakeDir(c.Mount.Source)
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

// watchSettings reloads the settings of a sidecar when its files change, such as those of a
// ConfigMap or a Secret.
func (d *daemon) watchSettings(ctx context.Context) {
	if !d.cfg.Mount.Sidecar {
		return
	}
	seen := ""
	failed := false
	for n, tick := 1, time.Tick(settingsCheckInterval); ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		now, applied := d.settingsVersion()
		if seen == "" && applied {
			seen = now
		}
		failure, _ := d.unappliedSettings() // `tierfs reload` may have failed too
		if now != seen || (failed || failure != "") && n%settingsRetryChecks == 0 {
			seen = now
			failed = !d.reloadAndLog(ctx)
		}
	}
}

// settingsVersion returns a text that changes when the settings or the encryption identity do, and
// whether the daemon already has these settings. The text contains secrets.
func (d *daemon) settingsVersion() (version string, applied bool) {
	d.reloading.Lock()
	defer d.reloading.Unlock()
	from, err := d.origin()
	if err != nil {
		return err.Error(), false
	}
	c, err := config.Load(config.Input{File: from.File, Env: d.options.Environ, Flags: from.Flags})
	if err != nil {
		return err.Error(), false
	}
	identity, _ := os.ReadFile(c.Encryption.IdentityFile) // the reload reports an error
	return string(c.Encode()) + string(identity), len(d.settings().Changes(c, from.Fixed)) == 0
}

// unapplied is what the last reload of a sidecar has not applied.
type unapplied struct {
	failure string
	pending []string // the keys of the settings that need a restart
}

// recordReload saves the result of a sidecar's reload for the status. The caller holds d.reloading.
func (d *daemon) recordReload(result admin.Reloaded, err error) {
	if !d.cfg.Mount.Sidecar {
		return
	}
	u := &unapplied{failure: cmp.Or(message(err), result.Failed)}
	for _, setting := range slices.Concat(result.AtUpgrade, result.AtMount) {
		u.pending = append(u.pending, setting.Key)
	}
	d.unapplied.Store(u)
}

// unappliedSettings returns the error of a sidecar's last reload, and the keys that need a restart.
func (d *daemon) unappliedSettings() (failure string, pending []string) {
	if u := d.unapplied.Load(); u != nil {
		return u.failure, u.pending
	}
	return "", nil
}
