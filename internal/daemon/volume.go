package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/preflight"
	"github.com/tierfs/tierfs/internal/daemon/process"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

func (d *daemon) openCache(dir int) (*chunkcache.Cache, error) {
	o := settings.Cache(d.cfg)
	o.Dir = dir
	o.Pacer = d.cachePacer(dir)
	o.Store = d.conn.Store
	o.Log = d.log
	o.Metrics = d.metrics.Cache
	settings.LimitCacheMemory(&o, d.conn.ReadAhead, d.cfg, d.memory.watcher, d.log)
	return chunkcache.New(o)
}

// openVolumeDir opens the volume.
func (d *daemon) openVolumeDir(ctx context.Context) (*volume.Volume, error) {
	c := d.cfg
	d.compressor = &compressor{
		skipLog:  rate.Sometimes{Interval: skipLogInterval},
		settings: d.settings, cores: d.env.Cores, root: d.dir.FD, metrics: d.metrics.Upload, log: d.log,
		diskFull: func() bool { return d.volume.Disk.Reserve.Full() }, // the volume is not open yet
	}
	o := d.volumeOptions()
	var allowed bool
	allowed, d.writes.why = d.writebackAllowed(ctx)
	if allowed {
		var err error
		d.maxDirty, d.writes.why, err = dirtyCap(d.dir.FD, d.takeover, d.memory.atStart)
		if err != nil {
			return nil, err
		}
		o.Writeback = d.maxDirty > 0
		o.DirtyCap = d.maxDirty
	}
	if d.takeover {
		lock, err := process.Inherit(d.keeper, process.KeptLock)
		if err != nil {
			return nil, err
		}
		defer unix.Close(lock) // the volume uses a duplicate
		o.Lock = lock
	}
	v, err := volume.Open(ctx, o)
	if errors.Is(err, backing.ErrServed) {
		return nil, preflight.LockedError(c.Mount.Source)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.Mount.Source, err)
	}
	return v, nil
}

// volumeOptions returns the volume's options, except for the write mode and an inherited lock.
func (d *daemon) volumeOptions() volume.Options {
	c := d.cfg
	o := volume.Options{
		Root:          d.dir.FD,
		Mountpoint:    c.Mount.Mountpoint,
		Pacer:         d.pacers.backing,
		Takeover:      d.takeover,
		Behind:        true,
		Starts:        d.table,
		Flush:         d.mountFiles.Flush,
		Resize:        d.mountFiles.Resize,
		WriteFile:     d.mountFiles.WriteFile,
		HandedBack:    d.dir.HandedBack,
		Layout:        settings.Layout(c),
		QuietTime:     c.Mount.GenericQuietTime.Std(),
		Store:         d.volumeStore(),
		Cache:         d.cache,
		Prefix:        c.Store.Prefix,
		Location:      storeconn.URL(c),
		Name:          c.Store.Volume,
		TakeOwnership: c.Store.TakeOwnership,
		Share:         settings.Sharing(c),
		Unconditional: !c.Store.ConditionalWrites,
		BusyTimeout:   c.Fetch.BusyTimeout.Std(),
		Deny:          c.Fetch.Deny,
		DeleteGrace:   c.Retention.DeleteGrace.Std(),
		DeletePending: c.Retention.DeletePendingPerPartition,
		KeepDeleted:   keepDeleted(c),
		Compaction:    d.rules.Compaction,
		IndexMemory:   limited(seed.DefaultIndexMemory, d.memory.atStart/16),
		Clock:         d.clock,
		Log:           d.log,
		Metrics:       d.metrics.Tier,
		Step:          d.env.Step,
	}
	o.Share.Wait, o.Share.ClaimFor = d.shareWait, d.shareWait
	if c.Backup.Enabled {
		o.History = d.history
	}
	setColdReadLimits(&o, c)
	return o
}

// keepDeleted returns [volume.Options.KeepDeleted] for the settings.
func keepDeleted(c *config.Config) time.Duration {
	if !c.Backup.Enabled {
		return 0
	}
	return cmp.Or(c.Backup.KeepDeleted.Std(), -1)
}

// setColdReadLimits sets the timeout of cold reads and how many of them may block. For settings that are
// "auto", the volume chooses a value by its layout.
func setColdReadLimits(o *volume.Options, c *config.Config) {
	switch c.Fetch.Timeout {
	case config.Auto:
	case config.Block:
		o.FetchTimeout = -1
	default:
		o.FetchTimeout = c.Fetch.Timeout.Std()
	}
	if c.Fetch.MaxBlocked != config.CountAuto {
		o.MaxBlocked = int(c.Fetch.MaxBlocked)
	}
}

// volumeStore returns the store, with the values that say how uploads to it are prepared.
func (d *daemon) volumeStore() *bucket.Bucket {
	store := d.compressor.decorate(d.conn.Store)
	if d.cfg.Store.Backend != "gcs" {
		return store.WithoutCRC32C()
	}
	return store
}
