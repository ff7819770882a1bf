package daemon

import (
	"context"
	"log/slog"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/upload"
	"github.com/tierfs/tierfs/upload/backup/clusterwatch"
)

// topicRulesInterval is the longest time until the rules are applied again, because a report from
// Kafka, or the wait for one, can expire.
const topicRulesInterval = time.Minute

// topicRules applies the settings and Kafka's topic settings to the partitions, and reports the
// rules that match no topic.
type topicRules struct {
	settings   *liveSettings
	rules      *settings.Rules
	volume     *volume.Volume
	background *upload.Background
	log        *slog.Logger
	loggedIdle []string // idle rules already logged; guarded by settings.reloading
}

// followKafka applies each cluster state to the partitions, until ctx ends.
func (t *topicRules) followKafka(ctx context.Context, kafka *clusterwatch.Watcher) {
	updated := make(chan struct{}, 1)
	kafka.Subscribe(func(*clusterstate.State) {
		select {
		case updated <- struct{}{}:
		default:
		}
	})
	for {
		t.settings.reloading.Lock()
		if state := kafka.Latest(); state != nil {
			t.rules.Update(state)
		}
		t.apply()
		t.settings.reloading.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-updated:
		case <-time.After(topicRulesInterval):
		}
	}
}

// apply applies the current settings to every partition and to the background loops. The
// caller holds t.settings.reloading.
func (t *topicRules) apply() {
	for _, p := range t.volume.Table.Partitions() {
		p.ApplyCompaction()
	}
	c := t.settings.current()
	t.background.Tune(upload.Tuning{
		Concurrency: c.Upload.Concurrency, Bandwidth: int64(c.Upload.Bandwidth),
		DiskHigh: c.Retention.DiskHighPercent, DiskLow: c.Retention.DiskLowPercent,
	})
}
