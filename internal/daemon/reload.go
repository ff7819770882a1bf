package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/lifecyclewatch"
	"github.com/tierfs/tierfs/internal/daemon/process"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/logging"
	"github.com/tierfs/tierfs/metrics/alert"
)

// reloader reads the settings again, and applies the changes to the running components.
type reloader struct {
	settings *liveSettings
	environ  []string
	keeper   *supervisor.Keeper
	log      *slog.Logger

	level     *slog.LevelVar
	conn      *storeconn.Conn
	cache     *chunkcache.Cache
	pacers    *pacers
	admin     *admin.Server
	rules     *topicRules
	keys      *keyMonitor
	lifecycle *lifecyclewatch.Monitor
	clusterID func() string // "" if the broker has not formatted the directory

	unapplied atomic.Pointer[unapplied] // nil unless a sidecar has reloaded
}

// Reload implements admin.Daemon.
func (r *reloader) Reload(ctx context.Context) (result admin.Reloaded, err error) {
	r.settings.reloading.Lock()
	defer r.settings.reloading.Unlock()
	defer func() { r.recordReload(result, err) }()
	from, err := process.ReadOrigin(r.keeper)
	if err != nil {
		return admin.Reloaded{}, err
	}
	read, err := settings.Load(config.Input{File: from.File, Env: r.environ, Flags: from.Flags})
	if err != nil {
		return admin.Reloaded{}, fmt.Errorf("nothing was changed: %w", err)
	}
	before := r.settings.current()
	changes := before.Changes(read, from.Fixed)
	now := before.With(read, changes, config.AtOnce)
	later := before.With(read, changes, config.AtUpgrade)
	if err := errors.Join(now.Validate(), later.Validate()); err != nil {
		return admin.Reloaded{}, fmt.Errorf("nothing was changed: the new settings conflict with settings that only a new mount can change: %w", err)
	}
	if err := checkIdentityFile(now); err != nil {
		return admin.Reloaded{}, fmt.Errorf("nothing was changed: %w", err)
	}
	if file := later.Kafka.CommandConfig; file != before.Kafka.CommandConfig {
		if err := kafkaclient.Check(file); err != nil {
			return admin.Reloaded{}, fmt.Errorf("nothing was changed: kafka.command_config: %w", err)
		}
	}

	// The other settings change even if a connection fails, because an operator may need them in
	// that very outage.
	next := before.With(read, changes, config.AtMount)
	storeErr := r.verifyStore(ctx, next, changes)
	if storeErr != nil {
		changes = withoutChanges(changes, "store.", config.AtMount)
	}
	warnings, kafkaErr := r.verifyKafka(ctx, before.Kafka, next.Kafka)
	if kafkaErr != nil {
		changes = withoutChanges(changes, "kafka.", config.AtUpgrade)
		later = before.With(read, changes, config.AtUpgrade)
	}

	listening := r.relisten(now.Admin.Listen)
	if listening != nil { // usually another mount has the address; the other settings still change
		now.Admin.Listen, later.Admin.Listen = before.Admin.Listen, before.Admin.Listen
		changes = slices.DeleteFunc(changes, func(c config.Change) bool { return c.Path == "admin.listen" })
	}
	if err := r.apply(ctx, now, changes); err != nil {
		return admin.Reloaded{}, fmt.Errorf("nothing was changed: %w", errors.Join(err, r.relisten(before.Admin.Listen)))
	}
	alert.Clear(r.log, process.ReloadCondition)
	result = settings.Reloaded(changes)
	result.Failed = human.ErrorText(errors.Join(listening, storeErr, kafkaErr))
	result.Warnings = slices.Concat(warnings, settings.LogSuspect(r.log, read), r.rules.logIdle())
	err = process.KeepReloaded(r.keeper, now, later) // first, so that a takeover does not return to the old encryption settings
	r.keys.reload(ctx, &result)
	r.lifecycle.Recheck(ctx)
	return result, err
}

// apply switches the daemon to new settings. Only reopening the store can fail, so that step comes
// first.
func (r *reloader) apply(ctx context.Context, c *config.Config, changes []config.Change) error {
	for _, change := range changes {
		if change.Effect == config.AtOnce && strings.HasPrefix(change.Path, "store.") &&
			change.Path != "store.compression" {
			if err := r.conn.Renew(ctx, c); err != nil {
				return fmt.Errorf("%s: %w; the old settings stay in use until a reload succeeds", change.Path, err)
			}
			break
		}
	}
	r.settings.changed.Store(c)
	logging.SetLevel(r.level, c)
	r.cache.SetLimits(chunkcache.Limits{
		Size: int64(c.Cache.Size), SizePercent: c.Cache.SizePercent, MaxObjects: c.Cache.MaxObjects,
		Concurrency: c.Fetch.Concurrency, Bandwidth: int64(c.Fetch.Bandwidth), KeepScans: c.Cache.KeepScans,
	})
	r.pacers.apply(c)
	r.rules.apply()
	return nil
}

// hangup handles SIGHUP: it reloads the settings and logs the result.
func (r *reloader) hangup() { r.reloadAndLog(context.Background()) }

// reloadAndLog reloads the settings, logs the result, and reports whether everything succeeded.
func (r *reloader) reloadAndLog(ctx context.Context) bool {
	result, err := r.Reload(ctx)
	if err != nil {
		r.log.Error("reloading the settings failed", "err", err, r.reloadAlert())
		return false
	}
	if result.Failed != "" {
		r.log.Error("a setting was not changed", "err", result.Failed, r.reloadAlert())
	}
	r.log.Info("reloaded the settings", "changed", result.Applied, "with_the_next_upgrade", result.AtUpgrade, "with_the_next_mount", result.AtMount)
	return result.Failed == "" && result.KeyError == ""
}

// reloadAlert marks a reload whose error no command has printed. A sidecar has its own problem for
// that, settings-not-applied.
func (r *reloader) reloadAlert() slog.Attr {
	if r.settings.initial.Mount.Sidecar {
		return slog.Attr{}
	}
	return alert.Ongoing(process.ReloadCondition)
}

// relisten moves the HTTP listener, which serves the status page and the metrics, to another
// address.
func (r *reloader) relisten(address string) error {
	before := r.admin.Address()
	keep := func(fd int) error { return r.keeper.Put(process.KeptMonitoring, fd) }
	drop := func() error { return r.keeper.Drop(process.KeptMonitoring) }
	err := r.admin.Relisten(address, keep, drop)
	if now := r.admin.Address(); now != before {
		r.log.Info("the HTTP listener has a new address", "monitoring", now)
	}
	return err
}
