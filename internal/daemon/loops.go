package daemon

import (
	"context"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/daemon/lifecyclewatch"
	"github.com/tierfs/tierfs/internal/daemon/process"
	"github.com/tierfs/tierfs/internal/keystore"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/internal/linux/diskwatch"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload"
	"github.com/tierfs/tierfs/upload/evict"
)

// serve starts the background loops and serves the control socket.
func (d *daemon) serve() {
	d.connect(d.admin.Address, d.server.ReadFailures)
	d.api.Upgrader = d.env.NewUpgrader(d.api.keyMonitor.checkBeforeUpgrade, d.api.unmounter.flushers, d.server.Done())
	d.metrics.Tier.Collect(d.api.Reporter.ForMetrics, health.Kinds())
	if d.takeover {
		d.metrics.Fuse.Takeovers(d.table.Takeovers())
	}

	d.env.DropFallback()
	if d.takeover { // the broker is being served; most volumes then begin with a complete status
		d.volume.Scanner.WaitBriefly()
	}
	d.admin.Serve()

	tuneCollector := func(ctx context.Context) {
		process.TuneCollector(ctx, time.Tick(process.GCTuneInterval), d.memory.isLow)
	}
	d.closers.push(d.runBackground(d.watchDisk, d.repeatHeartbeats, d.memory.follow, tuneCollector))
}

// connect creates the components that work on a volume which the broker may use from now on. The
// arguments are the [mountstatus.Sources] of those names.
func (d *daemon) connect(address func() string, failedReads func() status.FailedReads) {
	if err := d.volume.Stamps.Mounted(); err != nil {
		d.log.Warn("cannot remove the record of the last unmount", "err", err)
	}

	started := time.Now()
	identity := func() (name, id, cluster string) {
		own := d.volume.Owner.Identity()
		return own.Name, own.ID, d.volume.Identity().Cluster
	}
	d.conn.Keys.Maintain(keystore.Volume{Root: d.dir.FD, Misplaced: d.dir.misplaced, Identity: identity})
	d.risks = &riskTracker{settings: d.settings, keys: d.conn.Keys, log: d.log}
	d.lifecycle = &lifecyclewatch.Monitor{
		Store: d.settings.initial.Store, Settings: d.settings.current, Root: d.dir.FD,
		Conn: d.conn, Tracker: d.conn.Lifecycle, Keys: d.conn.Keys,
		Volume: d.volume, Rules: d.rules, Connected: d.kafka != nil, Risks: d.risks, Log: d.log,
	}
	d.lifecycle.Restore()
	d.background = d.newBackground()
	d.manifests = d.background.Manifests(d.cfg.Housekeeping.ManifestUploadInterval.Std())
	attach := newAttachCommands(d.settings, d.volume, d.conn, d.uploadStore(), d.log)
	d.backup = d.newBackup()
	d.connectAPI(attach)
	d.api.Reporter = d.newReporter(started, address, failedReads)
	if d.table.Paused() {
		d.background.Gate.Pause()
	}
}

// runBackground starts the loops that use the store, and those that watch the host. The returned
// function stops them and waits for them to return.
func (d *daemon) runBackground(hostLoops ...func(context.Context)) (stop func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	var result error
	running.Go(func() { result = d.background.Run(ctx) })
	running.Go(func() { d.manifests.Run(ctx) })
	running.Go(func() { d.volume.Collector.Measure(ctx) })
	if d.backup != nil {
		running.Go(func() { d.backup.Run(d.pacers.backing.For(ctx, diskpacer.Backup)) })
	}
	if d.autoSeeder != nil {
		running.Go(func() { d.autoSeeder.Run(ctx) })
	}
	if d.follower != nil {
		running.Go(func() { d.follower.Run(ctx) })
	}
	running.Go(func() { d.dir.WatchNestedLogs(ctx, d.cfg, d.log) })
	running.Go(func() { d.api.attachCommands.dirs.Run(ctx) })
	running.Go(func() { d.api.Reporter.Run(ctx) })
	running.Go(func() { d.conn.Keys.Run(ctx) })
	running.Go(func() { d.api.keyMonitor.run(ctx) })
	running.Go(func() { d.recovery.run(ctx) })
	running.Go(func() { d.conn.Recheck(ctx) })
	running.Go(func() { d.lifecycle.Run(ctx) })
	for _, loop := range hostLoops {
		running.Go(func() { loop(ctx) })
	}
	if d.kafka != nil {
		running.Go(func() { d.listenForPlans(ctx) })
		running.Go(func() { d.kafka.Run(ctx) })
		running.Go(func() { d.topics.followKafka(ctx, d.kafka) })
	}
	if d.replicas != nil {
		running.Go(func() { d.replicas.Run(ctx) })
	}
	if d.guard != nil {
		running.Go(func() { d.guard.Run(ctx) })
	}
	if d.dir.Known {
		running.Go(func() { d.conn.ProbeUntilReachable(ctx) })
	}
	return func() error {
		cancel()
		running.Wait()
		return result
	}
}

// newBackground configures the background loops from the settings.
func (d *daemon) newBackground() *upload.Background {
	c := d.cfg
	return upload.New(upload.Options{
		Volume:            d.volume,
		Store:             d.conn.Uploads,
		Features:          d.conn.Features,
		Unreachable:       d.conn.BreakerOpen,
		VerifyAlways:      c.Store.VerifyUploads == "always",
		ConditionalWrites: c.Store.ConditionalWrites,
		StorageClass:      c.Store.StorageClass(),
		Concurrency:       c.Upload.Concurrency,
		BackoffMax:        c.Upload.LoopBackoffMax.Std(),
		SegmentTimeout:    c.Upload.SegmentTimeout.Std(),
		Bandwidth:         int64(c.Upload.Bandwidth),
		Retention: evict.Retention{
			For:          d.settings.retention,
			ForPartition: d.partitionRule,
			Risk:         d.risks.reason,
			DiskHigh:     c.Retention.DiskHighPercent,
			DiskLow:      c.Retention.DiskLowPercent,
		},
		DeleteBatch:  c.Retention.DeleteBatchPerPass,
		Housekeeping: d.housekeeping(),
		PageCache:    d.pageCache,
		Log:          d.log,
		Metrics:      d.metrics.Upload,
	})
}

// partitionRule adjusts the retention of a partition to the topic settings from Kafka.
func (d *daemon) partitionRule(p *volume.Partition, rule evict.Rule) (adjusted evict.Rule, known bool) {
	if broker := d.volume.Table.Broker(); d.kafka == nil || broker == nil || broker.Kind() != layout.Kafka {
		return rule, true
	}
	return d.rules.Retention(p.Name().Topic, p.TopicID(), rule)
}

// watchDisk runs the watchdog of the backing disk until ctx ends.
func (d *daemon) watchDisk(ctx context.Context) {
	device := diskwatch.NewDevice(d.volume.Disk.State)
	defer device.Close()
	d.disk.Run(ctx, device, d.log)
}

// repeatHeartbeats writes the volume's heartbeats while the disk stalls, until ctx ends. The
// cluster would otherwise take the mount for dead, and ignore its status summary.
func (d *daemon) repeatHeartbeats(ctx context.Context) {
	for clock.Sleep(ctx, ownership.HeartbeatInterval/10) {
		if !d.disk.Stalled() {
			continue
		}
		err := d.volume.Owner.RepeatHeartbeat(ctx)
		if err != nil {
			d.log.Debug("cannot write a heartbeat while the disk stalls", "err", err)
		}
	}
}
