package daemon

import (
	"context"
	"fmt"
	"net"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/recovery/replicaseed"
)

// watchNewReplicas creates the automatic seeder, or a follower if seeding is off. Both
// need a connection to Kafka.
func (d *daemon) watchNewReplicas() {
	c := d.cfg
	if c.Kafka.BootstrapServers == "" {
		return
	}
	o := replicaseed.Options{
		FindOptions: replicaseed.FindOptions{Volume: d.volume, Store: d.conn.Checks, Prefix: c.Store.Prefix, SharePrefix: settings.Sharing(c).Prefix},
		Bootstrap:   c.Kafka.BootstrapServers, CommandConfig: c.Kafka.CommandConfig, Timeout: c.Kafka.AutoSeedTimeout.Std(),
		Client: d.kafkaOptions, KeepsLocal: d.keepsLocal, Log: d.log, Metrics: d.metrics.Seeding,
	}
	if c.Kafka.AutoSeed {
		d.autoSeeder = replicaseed.New(o)
		d.seeder = d.autoSeeder
		d.kafka.Subscribe(func(*clusterstate.State) { d.checkBootstrap() })
	} else {
		d.follower = replicaseed.NewFollower(o)
		d.seeder = d.follower
	}
}

// checkBootstrap compares kafka.bootstrap_servers with the brokers that Kafka has listed last.
func (d *daemon) checkBootstrap() {
	brokers := map[string]string{}
	for _, b := range d.kafka.Brokers() {
		brokers[b.Node] = net.JoinHostPort(b.Host, fmt.Sprint(b.Port))
	}
	d.autoSeeder.CheckBootstrap(context.Background(), d.volume.Identity().Node, brokers)
}

// keepsLocal implements [replicaseed.Options.KeepsLocal].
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
