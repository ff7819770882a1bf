package daemon

import (
	"context"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/mount/settings"
	"github.com/tierfs/tierfs/internal/store/keystore"
	"github.com/tierfs/tierfs/upload"
)

// serve starts the background loops and serves the control socket.
func (d *daemon) serve() {
	d.startTime = time.Now()
	d.conn.Keys.Maintain(keystore.Volume{Root: d.source.FD, Misplaced: d.misplaced})
	d.restoreLifecycle()
	d.background = newBackground(d)
	d.manifests = d.background.Manifests(d.cfg.Housekeeping.ManifestUploadInterval.Std())
	d.attach = newAttach(d)
	d.backup = d.newBackup()
	if d.table.Paused() {
		d.background.Pause()
	}
	d.metrics.Tier.Collect(d.snapshot)
	if d.takeover {
		d.metrics.Fuse.Takeovers(d.table.Takeovers())
	}
	d.admin.Serve()
	d.onClose(d.runBackground())
}

// runBackground starts the loops that use the store. The returned function stops them and waits for
// them to return.
func (d *daemon) runBackground() (stop func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	var result error
	running.Go(func() { result = d.background.Run(ctx) })
	running.Go(func() { d.manifests.Run(ctx) })
	if d.backup != nil {
		running.Go(func() { d.backup.Run(ctx) })
	}
	running.Go(func() { d.source.WatchNestedLogs(ctx, d.cfg, d.log) })
	running.Go(func() { d.attach.Run(ctx) })
	running.Go(func() { d.recordHistory(ctx) })
	running.Go(func() { d.conn.Keys.Run(ctx) })
	running.Go(func() { d.watchIdentity(ctx) })
	running.Go(func() { d.testRecovery(ctx) })
	running.Go(func() { d.conn.Recheck(ctx) })
	running.Go(func() { d.watchLifecycle(ctx) })
	running.Go(func() { d.followMemoryLimit(ctx) })
	running.Go(func() {
		tuneCollector(ctx, time.Tick(gcTuneInterval), func() bool { return isLowMemory(d.limits.Limit().Bytes) })
	})
	if d.kafka != nil {
		running.Go(func() { d.kafka.Run(ctx) })
		running.Go(func() { d.followTopicSettings(ctx) })
	}
	if d.source.Known {
		running.Go(func() { d.conn.ProbeUntilReachable(ctx) })
	}
	return func() error {
		cancel()
		running.Wait()
		return result
	}
}

// newBackground configures the background loops from the settings.
func newBackground(d *daemon) *upload.Background {
	c := d.cfg
	return upload.New(upload.Options{
		Volume:            d.volume,
		Store:             d.conn.Uploads,
		Features:          d.conn.Features,
		Away:              d.conn.BreakerOpen,
		VerifyAlways:      c.Store.VerifyUploads == "always",
		ConditionalWrites: c.Store.ConditionalWrites,
		StorageClass:      c.Store.StorageClass(),
		Concurrency:       c.Upload.Concurrency,
		BackoffMax:        c.Upload.LoopBackoffMax.Std(),
		SegmentTimeout:    c.Upload.SegmentTimeout.Std(),
		Bandwidth:         int64(c.Upload.Bandwidth),
		Retention: upload.Retention{
			For:          d.rule,
			ForPartition: d.partitionRule,
			Risk:         d.riskOf,
			DiskHigh:     c.Retention.DiskHighPercent,
			DiskLow:      c.Retention.DiskLowPercent,
		},
		DeleteBatch:  c.Retention.DeleteBatchPerPass,
		Housekeeping: d.housekeeping(),
		Log:          d.log,
		Metrics:      d.metrics.Upload,
	})
}

// rule returns the retention of a topic from the settings.
func (d *daemon) rule(topic string) upload.Rule { return settings.Retention(d.settings(), topic) }
