package daemon

import (
	"github.com/tierfs/tierfs/internal/mount/settings"
	"github.com/tierfs/tierfs/internal/volume/autoseed"
	"github.com/tierfs/tierfs/internal/volume/replica"
)

// newAutoSeeder connects automatic seeding to the volume, and returns nil if it is off.
func (d *daemon) newAutoSeeder() *autoseed.Seeder {
	c := d.cfg
	if !c.Kafka.AutoSeed || c.Kafka.BootstrapServers == "" {
		return nil
	}
	volume := d.volume.Parts()
	s := autoseed.New(autoseed.Options{
		Options:   replica.Options{Volume: volume, Store: d.conn.Checks, Prefix: c.Store.Prefix, SharePrefix: settings.Sharing(c).Prefix},
		Bootstrap: c.Kafka.BootstrapServers, CommandConfig: c.Kafka.CommandConfig, Timeout: c.Kafka.AutoSeedTimeout.Std(),
		KeepsLocal: d.keepsLocal, Log: d.log, Metrics: d.metrics.Seeding,
	})
	volume.Seeder.Automatic = s
	return s
}

// keepsLocal implements [autoseed.Options.KeepsLocal].
func (d *daemon) keepsLocal(topic string, compacted bool) string {
	switch rule := d.settings.current().Retention.For(topic); {
	case !rule.TieredStorage:
		return "tiered_storage is off for the topic"
	case compacted && !rule.EvictCompacted:
		return "the topic is compacted, and evict_compacted is off"
	case d.table.Paused():
		return "tiering is paused"
	}
	return string(d.risks.reason(topic))
}
