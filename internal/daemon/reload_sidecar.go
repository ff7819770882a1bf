package daemon

import (
	"cmp"
	"context"
	"os"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/process"
	"github.com/tierfs/tierfs/internal/human"
)

const (
	// settingsCheckInterval is the time between two checks of a sidecar's settings.
	settingsCheckInterval = 2 * time.Second
	// settingsRetryChecks is the number of checks after which a failed reload is repeated.
	settingsRetryChecks = 30
)

// watchSettings reloads the settings of a sidecar when its files change, such as those of a
// ConfigMap or a Secret.
func (r *reloader) watchSettings(ctx context.Context) {
	if !r.settings.initial.Mount.Sidecar {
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
		now, applied := r.settingsVersion()
		if seen == "" && applied {
			seen = now
		}
		failure, _ := r.unappliedSettings() // `tierfs reload` may have failed too
		retryDue := (failed || failure != "") && n%settingsRetryChecks == 0
		if now != seen || retryDue {
			seen = now
			failed = !r.reloadAndLog(ctx)
		}
	}
}

// settingsVersion returns a text that changes when the settings or the encryption identity do, and
// whether the daemon already has these settings. The text contains secrets.
func (r *reloader) settingsVersion() (version string, applied bool) {
	r.settings.reloading.Lock()
	defer r.settings.reloading.Unlock()
	from, err := process.ReadOrigin(r.keeper)
	if err != nil {
		return err.Error(), false
	}
	c, err := config.Load(config.Input{File: from.File, Env: r.environ, Flags: from.Flags})
	if err != nil {
		return err.Error(), false
	}
	identity, _ := os.ReadFile(c.Encryption.IdentityFile) // the reload reports an error
	return string(c.Encode()) + string(identity), len(r.settings.current().Changes(c, from.Fixed)) == 0
}

// unapplied is what the last reload of a sidecar has not applied.
type unapplied struct {
	failure string
	pending []string // the keys of the settings that need a restart
}

// recordReload saves the result of a sidecar's reload for the status. The caller holds
// r.settings.reloading.
func (r *reloader) recordReload(result admin.Reloaded, err error) {
	if !r.settings.initial.Mount.Sidecar {
		return
	}
	u := &unapplied{failure: cmp.Or(human.ErrorText(err), result.Failed)}
	for _, setting := range slices.Concat(result.AtUpgrade, result.AtMount) {
		u.pending = append(u.pending, setting.Key)
	}
	r.unapplied.Store(u)
}

// unappliedSettings returns the error of a sidecar's last reload, and the keys that need a restart.
func (r *reloader) unappliedSettings() (failure string, pending []string) {
	if u := r.unapplied.Load(); u != nil {
		return u.failure, u.pending
	}
	return "", nil
}
