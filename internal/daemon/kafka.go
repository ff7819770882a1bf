package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/upload/backup/clusterwatch"
)

// checkCommandConfig fails a new mount whose kafka.command_config is unusable. A takeover must
// succeed whatever has happened to the file, so it only reports the error in the status.
func (d *daemon) checkCommandConfig() error {
	if d.takeover {
		return nil
	}
	if err := kafkaclient.Check(d.cfg.Kafka.CommandConfig); err != nil {
		return human.Usage(fmt.Errorf("kafka.command_config: %w", err))
	}
	return nil
}

// newKafkaWatcher returns the watcher of the cluster state, or nil if the settings name no broker.
// The watcher uses the volume and the background loops only once it runs.
func (d *daemon) newKafkaWatcher() *clusterwatch.Watcher {
	c := d.cfg
	if c.Kafka.BootstrapServers == "" {
		return nil
	}
	o := clusterwatch.Options{
		Bootstrap: c.Kafka.BootstrapServers, CommandConfig: c.Kafka.CommandConfig, Interval: c.Backup.Interval.Std(), Clock: d.clock, Log: d.log,
		Client: d.kafkaOptions,
		Identity: func() (cluster, directory string) {
			meta := d.volume.Identity()
			return meta.Cluster, d.volume.Owner.Identity().ID + "/" + meta.Directory
		},
		LocalTopics: func() []string {
			return slices.DeleteFunc(topicNames(d.volume), func(name string) bool {
				return name == "" || strings.HasPrefix(name, "__")
			})
		},
	}
	if c.Backup.Enabled {
		o.Backup = &clusterwatch.Backup{
			Store: d.conn.Uploads, Prefix: c.Store.Prefix, KeepDeleted: c.Backup.KeepDeleted.Std(),
			History:    func() time.Duration { return longestHistory(d.settings.current()) },
			HistoryOf:  d.history,
			Volume:     func() string { return d.volume.Owner.Identity().Name },
			CheckOwner: func(ctx context.Context) error { return d.volume.Owner.Check(ctx) },
			Clone:      func() bool { return d.volume.Owner.IsClone() },
			Excluded:   func(topic string) bool { return !d.settings.current().Retention.For(topic).TieredStorage },
			Suspended: func() bool {
				_, unreachable := d.conn.BreakerOpen()
				return unreachable || d.background.Gate.Paused() || errors.Is(d.volume.Owner.Err(), ownership.ErrNotOwner)
			},
			OpenCatalog: d.openCatalog,
		}
	}
	return clusterwatch.New(o)
}

// longestHistory returns the longest period for which the removed records of any topic are kept.
func longestHistory(c *config.Config) time.Duration {
	longest := c.Backup.History
	for _, rule := range c.Retention.Topic {
		if rule.TieredStorage {
			longest = max(longest, rule.History)
		}
	}
	return longest.Std()
}

// openCatalog reads what the store has of some partitions.
func (d *daemon) openCatalog(ctx context.Context, scope catalog.Scope) (*catalog.Catalog, error) {
	return catalog.Open(ctx, catalog.Options{Store: d.conn.Checks, Prefix: d.cfg.Store.Prefix, SharePrefix: settings.SharePrefix(d.cfg), Scope: scope})
}
