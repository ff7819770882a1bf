package daemon

import (
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
)

// checkpointDelay covers the time until Kafka's checkpoint shows a record as committed, and a round
// of the backup.
const checkpointDelay = 20 * time.Second

// keepWrites returns [fs.Options.KeepWrites].
func keepWrites(c *config.Config) time.Duration {
	if !c.Backup.Enabled {
		return 0
	}
	return c.Backup.Interval.Std() + checkpointDelay // a record that misses one round is read by the next
}

// pageCache returns the bytes of memory that the page cache can use.
func (d *daemon) pageCache() int64 { return settings.PageCacheMemory(d.memory.watcher.Limit()) }

// pacers has one pacer for each disk of a mount.
type pacers struct {
	backing *diskpacer.Pacer
	cache   *diskpacer.Pacer // nil unless the chunk cache has a disk of its own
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
func (d *daemon) cachePacer(dir int) *diskpacer.Pacer {
	var own, other unix.Stat_t
	known := unix.Fstat(d.dir.FD, &own) == nil && unix.Fstat(dir, &other) == nil
	if !known || own.Dev == other.Dev {
		return d.pacers.backing
	}

	d.pacers.cache = diskpacer.New(d.metrics.BackgroundDisk)
	d.pacers.apply(d.settings.current())
	return d.pacers.cache
}
