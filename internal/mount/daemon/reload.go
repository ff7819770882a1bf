package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/base/alert"
	"github.com/tierfs/tierfs/internal/mount/logging"
	"github.com/tierfs/tierfs/internal/mount/settings"
)

// reloads is the state that a daemon needs to reload its settings.
type reloads struct {
	changed    atomic.Pointer[config.Config] // nil before the first change
	reloading  sync.Mutex                    // serializes reloads
	level      *slog.LevelVar
	loggedIdle []string                  // idle rules already logged; guarded by reloading
	unapplied  atomic.Pointer[unapplied] // nil unless a sidecar has reloaded
}

// settings returns the current settings.
func (d *daemon) settings() *config.Config {
	if c := d.changed.Load(); c != nil {
		return c
	}
	return d.cfg
}

// Reload implements admin.Reloader.
func (d *daemon) Reload(ctx context.Context) (result admin.Reloaded, err error) {
	d.reloading.Lock()
	defer d.reloading.Unlock()
	defer func() { d.recordReload(result, err) }()
	from, err := d.origin()
	if err != nil {
		return admin.Reloaded{}, err
	}
	read, err := settings.Load(config.Input{File: from.File, Env: d.options.Environ, Flags: from.Flags})
	if err != nil {
		return admin.Reloaded{}, fmt.Errorf("nothing was changed: %w", err)
	}
	before := d.settings()
	changes := before.Changes(read, from.Fixed)
	now := before.With(read, changes, config.AtOnce)
	later := before.With(read, changes, config.AtUpgrade)
	if err := errors.Join(now.Validate(), later.Validate()); err != nil {
		return admin.Reloaded{}, fmt.Errorf("nothing was changed: the new settings conflict with settings that only a new mount can change: %w", err)
	}
	if err := checkIdentityFile(now); err != nil {
		return admin.Reloaded{}, fmt.Errorf("nothing was changed: %w", err)
	}
	listening := d.relisten(now.Admin.Listen)
	if listening != nil { // usually another mount has the address; the other settings still change
		now.Admin.Listen, later.Admin.Listen = before.Admin.Listen, before.Admin.Listen
		changes = slices.DeleteFunc(changes, func(c config.Change) bool { return c.Path == "admin.listen" })
	}
	if err := d.apply(ctx, now, changes); err != nil {
		return admin.Reloaded{}, fmt.Errorf("nothing was changed: %w", errors.Join(err, d.relisten(before.Admin.Listen)))
	}
	alert.Clear(d.log, "reload")
	result = reloaded(changes)
	result.Failed = message(listening)
	result.Warnings = append(logSuspectSettings(d.log, read), d.logIdleRules()...)
	err = keepSettings(d.keeper, later) // first, so that a takeover does not return to the old encryption settings
	d.reloadKeys(ctx, &result)
	d.recheckLifecycle(ctx)
	return result, err
}

// logSuspectSettings logs the settings that are valid but look like mistakes, and returns a line
// for each.
func logSuspectSettings(log *slog.Logger, c *config.Config) (lines []string) {
	for _, suspect := range c.Doubts() {
		log.Warn("a setting looks like a mistake", "setting", suspect)
		lines = append(lines, suspect.Error())
	}
	return lines
}

func reloaded(changes []config.Change) (r admin.Reloaded) {
	lists := map[config.Effect]*[]admin.ChangedSetting{config.AtOnce: &r.Applied, config.AtUpgrade: &r.AtUpgrade, config.AtMount: &r.AtMount}
	for _, c := range changes {
		list := lists[c.Effect]
		*list = append(*list, admin.ChangedSetting{Key: c.Path, Value: c.To, Before: c.From})
	}
	return r
}

// apply switches the daemon to new settings. Only reopening the store can fail, so that step comes
// first.
func (d *daemon) apply(ctx context.Context, c *config.Config, changes []config.Change) error {
	for _, change := range changes {
		if change.Effect == config.AtOnce && strings.HasPrefix(change.Path, "store.") && change.Path != "store.compression" {
			if err := d.conn.Renew(ctx, c); err != nil {
				return fmt.Errorf("%s: %w; the old settings stay in use until a reload succeeds", change.Path, err)
			}
			break
		}
	}
	d.changed.Store(c)
	logging.SetLevel(d.level, c)
	d.conn.SetUploadDeadline(c)
	d.cache.SetLimits(chunkcache.Limits{
		Size: int64(c.Cache.Size), SizePercent: c.Cache.SizePercent, MaxObjects: c.Cache.MaxObjects,
		Concurrency: c.Fetch.Concurrency, Bandwidth: int64(c.Fetch.Bandwidth),
	})
	d.applyRules()
	return nil
}

// hangup handles SIGHUP: it reloads the settings and logs the result.
func (d *daemon) hangup() { d.reloadAndLog(context.Background()) }

// reloadAndLog reloads the settings, logs the result, and reports whether everything succeeded.
func (d *daemon) reloadAndLog(ctx context.Context) bool {
	result, err := d.Reload(ctx)
	if err != nil {
		d.log.Error("reloading the settings failed", "err", err, d.reloadAlert())
		return false
	}
	if result.Failed != "" {
		d.log.Error("a setting was not changed", "err", result.Failed, d.reloadAlert())
	}
	d.log.Info("reloaded the settings", "changed", result.Applied, "with_the_next_upgrade", result.AtUpgrade, "with_the_next_mount", result.AtMount)
	return result.Failed == "" && result.KeyError == ""
}

// relisten moves the HTTP listener, which serves the status page and the metrics, to another
// address.
func (d *daemon) relisten(address string) error {
	before := d.admin.Address()
	err := d.admin.Relisten(address,
		func(fd int) error { return d.keeper.Put(keptMonitoring, fd) }, func() error { return d.keeper.Drop(keptMonitoring) })
	if now := d.admin.Address(); now != before {
		d.log.Info("the HTTP listener has a new address", "monitoring", now)
	}
	return err
}
