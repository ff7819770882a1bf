package daemon

import (
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/base/diskpace"
	"github.com/tierfs/tierfs/internal/mount/settings"
	"github.com/tierfs/tierfs/internal/volume/segments"
)

// checkpointDelay covers the time until Kafka's checkpoint shows a record as committed, and a round
// of the backup.
const checkpointDelay = 20 * time.Second

// shareDisk gives a volume the pacer of its disk, and the rules for its use of the page cache.
func (d *daemon) shareDisk(v *segments.Volume) {
	v.Pacer = d.pacers.backing
	v.PageCache = func() int64 { return settings.PageCacheMemory(d.memory.watcher.Limit()) }
	if d.cfg.Backup.Enabled {
		// A record that misses one round is read by the next.
		v.KeepWrites = d.cfg.Backup.Interval.Std() + checkpointDelay
	}
}

// pacers has one pacer for each disk of a mount.
type pacers struct {
	backing *diskpace.Pacer
	cache   *diskpace.Pacer // nil unless the chunk cache has a disk of its own
}

// apply turns the pacing on or off.
func (p *pacers) apply(c *config.Config) {
	enabled := c.Mount.DiskPacing != "off"
	p.backing.SetEnabled(enabled)
	if p.cache != nil {
		p.cache.SetEnabled(enabled)
	}
}

// cachePacer returns the pacer for the disk of the chunk cache's directory.
func (d *daemon) cachePacer(dir int) *diskpace.Pacer {
	var own, other unix.Stat_t
	known := unix.Fstat(d.dir.FD, &own) == nil && unix.Fstat(dir, &other) == nil
	if !known || own.Dev == other.Dev {
		return d.pacers.backing
	}

	d.pacers.cache = diskpace.New(d.metrics.BackgroundDisk)
	d.pacers.apply(d.settings.current())
	return d.pacers.cache
}
