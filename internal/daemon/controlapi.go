package daemon

import (
	"errors"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/fs/pagecache"
	"github.com/tierfs/tierfs/internal/daemon/mountstatus"
	"github.com/tierfs/tierfs/internal/daemon/process"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/metrics/status"
)

// controlAPI serves the control socket. It has no methods of its own: each request is a method of the
// part that has the state for it.
type controlAPI struct {
	*mountstatus.Reporter // status, metrics, and the page's charts and view of the cluster
	*volumeCommands       // ls, evict, rehydrate, check, cache, seed, take-ownership
	*attachCommands       // attach
	*pauseSwitch          // pause, resume
	*keyMonitor           // keys rescue
	*reloader             // reload
	*process.Upgrader     // upgrade
	*unmounter            // unmount
}

// connectAPI creates the parts of d.api that the status describes, and the monitors that need the
// background loops. It starts nothing. Each paragraph uses only what the earlier ones have created.
func (d *daemon) connectAPI(attach *attachCommands) {
	d.topics = &topicRules{settings: d.settings, rules: d.rules, volume: d.volume, background: d.background, log: d.log}
	d.recovery = &recoveryTester{settings: d.settings, conn: d.conn, volume: d.volume, manifests: d.manifests, risks: d.risks}

	api := &d.api
	api.attachCommands = attach
	api.pauseSwitch = &pauseSwitch{table: d.table, background: d.background}
	flushers := []*pagecache.Flusher{d.flusher, d.guardFlusher, d.switchFlusher}
	api.unmounter = &unmounter{mountpoint: d.cfg.Mount.Mountpoint, server: d.server, flushers: flushers, finished: make(chan struct{})}
	api.keyMonitor = &keyMonitor{
		settings: d.settings, ring: d.conn.Keys, volume: d.volume,
		background: d.background, risks: d.risks, log: d.log,
	}

	api.volumeCommands = d.newVolumeCommands(api.keyMonitor)
	api.reloader = d.newReloader(api.keyMonitor)
}

func (d *daemon) newVolumeCommands(keys *keyMonitor) *volumeCommands {
	return &volumeCommands{
		settings:   d.settings,
		root:       d.dir.FD,
		store:      d.conn.Checks,
		volume:     d.volume,
		cache:      d.cache,
		background: d.background,
		manifests:  d.manifests,
		keys:       keys,
	}
}

func (d *daemon) newReloader(keys *keyMonitor) *reloader {
	return &reloader{
		settings: d.settings, environ: d.env.Environ, keeper: d.keeper, log: d.log,
		clusterID: func() string { return d.volume.Identity().Cluster },

		// A reload changes these components.
		level: d.env.Level, conn: d.conn, cache: d.cache, admin: d.admin,
		rules: d.topics, keys: keys, lifecycle: d.lifecycle, pacers: &d.pacers,
	}
}

// newReporter must follow connectAPI.
func (d *daemon) newReporter(started time.Time, address func() string, failedReads func() status.FailedReads) *mountstatus.Reporter {
	api := &d.api
	return mountstatus.NewReporter(mountstatus.Sources{
		Version: d.env.Version, ConfigFile: process.ConfigFileOf(d.keeper), WriteMode: d.writes.mode,
		Started: started, Initial: d.cfg,

		Table: d.table, Metrics: d.metrics, Conn: d.conn, Cache: d.cache, Log: d.log,
		Volume: d.volume, Disk: &d.disk, Pacer: d.pacers.backing, Rules: d.rules, Lifecycle: d.lifecycle,
		Background: d.background, Backup: d.backup, BackupSent: &d.backupSent, Kafka: d.kafka, AutoSeeder: d.autoSeeder,

		Settings:          d.settings.current,
		UnappliedSettings: api.reloader.unappliedSettings,
		IdleRules:         d.topics.idle,
		WritesWhy:         d.writes.reason,
		PausedSince:       api.pauseSwitch.since.Load,
		SetAside:          d.setAside,
		Address:           address,
		FailedReads:       failedReads,
		Supervisor:        d.env.SupervisorStatus,
		Host:              d.hostStatus,
		Compression:       d.compressor.status,
		Encryption:        api.keyMonitor.status,
		RecoveryTest:      d.recovery.status,
		Risks:             d.risks.List,
	})
}

// ready returns nil if the mount serves reads and is allowed to tier. A store that is unreachable,
// or has not confirmed the owner yet, does not make the mount unready, because the broker can still
// serve its clients.
func (d *daemon) ready() error {
	select {
	case <-d.server.Done():
		return errors.New("unmounted")
	default:
	}
	if err := d.volume.Owner.Err(); errors.Is(err, ownership.ErrNotOwner) {
		return fmt.Errorf("uploads, evictions and deletions are suspended: %w; `tierfs status` shows the fix", err)
	}
	return nil
}
