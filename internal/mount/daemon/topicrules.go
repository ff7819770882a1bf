package daemon

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/internal/format/clusterstate"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/tier"
	"github.com/tierfs/tierfs/upload"
)

// topicRulesInterval is the longest time until the rules are applied again, because a report from
// Kafka, or the wait for one, can expire.
const topicRulesInterval = time.Minute

// partitionRule adjusts the retention of a partition to the topic settings from Kafka.
func (d *daemon) partitionRule(p *tier.Partition, rule upload.Rule) (adjusted upload.Rule, known bool) {
	if broker := d.volume.Broker(); d.kafka == nil || broker == nil || broker.Kind() != layout.Kafka {
		return rule, true
	}
	return d.rules.Retention(p.Name().Topic, p.TopicID(), rule)
}

// followTopicSettings applies each cluster state to the partitions, until ctx ends.
func (d *daemon) followTopicSettings(ctx context.Context) {
	updated := make(chan struct{}, 1)
	d.kafka.Subscribe(func(*clusterstate.State) {
		select {
		case updated <- struct{}{}:
		default:
		}
	})
	for {
		d.reloading.Lock()
		if state := d.kafka.Latest(); state != nil {
			d.rules.Update(state)
		}
		d.applyRules()
		d.reloading.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-updated:
		case <-time.After(topicRulesInterval):
		}
	}
}

// applyRules applies the current settings to every partition and to the background loops. The
// caller holds d.reloading.
func (d *daemon) applyRules() {
	for _, p := range d.volume.Partitions() {
		p.ApplyCompaction()
	}
	c := d.settings()
	d.background.Tune(upload.Tuning{
		Concurrency: c.Upload.Concurrency, Bandwidth: int64(c.Upload.Bandwidth),
		DiskHigh: c.Retention.DiskHighPercent, DiskLow: c.Retention.DiskLowPercent,
	})
}
