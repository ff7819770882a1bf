package daemon

import (
	"errors"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/fs/pagecache"
	"github.com/tierfs/tierfs/internal/daemon/lastknown"
	"github.com/tierfs/tierfs/internal/daemon/process"
	"github.com/tierfs/tierfs/internal/volume/ownership"
)

// controlAPI serves the control socket. It has no methods of its own: each request is a method of the
// part that has the state for it.
type controlAPI struct {
	*statusReporter   // status and metrics
	*sampler          // the page's charts
	*clusterViewer    // the page's view of the cluster
	*volumeCommands   // ls, evict, rehydrate, check, cache, seed, take-ownership
	*attachCommands   // attach
	*pauseSwitch      // pause, resume
	*keyMonitor       // keys rescue
	*reloader         // reload
	*process.Upgrader // upgrade
	*unmounter        // unmount
}

// connectAPI creates the parts of d.api, and the monitors that need the background loops. It starts
// nothing. Each paragraph uses only what the earlier ones have created.
func (d *daemon) connectAPI(started time.Time, attach *attachCommands) {
	d.topics = &topicRules{settings: d.settings, rules: d.rules, volume: d.volume, background: d.background, log: d.log}
	d.recovery = &recoveryTester{settings: d.settings, conn: d.conn, volume: d.volume, manifests: d.manifests, risks: d.risks}

	api := &d.api
	api.attachCommands = attach
	api.clusterViewer = d.newClusterViewer()
	api.pauseSwitch = &pauseSwitch{table: d.table, background: d.background}
	flushers := []*pagecache.Flusher{d.flusher, d.guardFlusher}
	api.unmounter = &unmounter{mountpoint: d.cfg.Mount.Mountpoint, server: d.server, flushers: flushers, finished: make(chan struct{})}
	api.sampler = &sampler{
		started: started, settings: d.settings, metrics: d.metrics,
		cache: d.cache, volume: d.volume, server: d.server, log: d.log,
	}
	api.keyMonitor = &keyMonitor{
		settings: d.settings, ring: d.conn.Keys, volume: d.volume,
		background: d.background, risks: d.risks, log: d.log,
	}

	api.volumeCommands = d.newVolumeCommands(api.keyMonitor)
	api.Upgrader = d.env.NewUpgrader(api.keyMonitor.checkBeforeUpgrade, flushers, d.server.Done())
	api.reloader = d.newReloader(api.keyMonitor)

	api.statusReporter = d.newStatusReporter(api)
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

// newStatusReporter needs all other parts of api, because the status describes them too.
func (d *daemon) newStatusReporter(api *controlAPI) *statusReporter {
	r := &statusReporter{
		// These do not change while the daemon runs.
		version: d.env.Version, writes: d.writes, configFile: process.ConfigFileOf(d.keeper),

		settings: d.settings, reloader: api.reloader, keeper: d.keeper, table: d.table,
		volume: d.volume, disk: &d.disk, topics: d.topics, background: d.background,
		conn: d.conn, cache: d.cache, compressor: d.compressor, keys: api.keyMonitor,
		backup: d.backup, kafka: d.kafka, autoSeeder: d.autoSeeder,
		metrics: d.metrics, sampler: api.sampler, throughput: &d.throughput,
		health: d.newHealthReporter(api),
	}
	r.collected = lastknown.New(r.collect, statusTimeout)
	return r
}

func (d *daemon) newHealthReporter(api *controlAPI) *healthReporter {
	return &healthReporter{
		// These come from the startup.
		setAside: d.setAside, memory: d.memory, maxDirty: d.maxDirty, sysWasReadOnly: d.sysWasReadOnly,

		settings: d.settings, conn: d.conn, volume: d.volume, server: d.server, log: d.log,
		sampler: api.sampler, pause: api.pauseSwitch,
		recovery: d.recovery, risks: d.risks, lifecycle: d.lifecycle,
		limits: &brokerLimits{volume: d.volume, rules: d.rules, connected: d.kafka != nil},
		strays: &strayLister{table: d.volume.Table, kafka: d.kafka},
	}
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
