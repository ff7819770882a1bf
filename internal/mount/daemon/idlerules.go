package daemon

import (
	"context"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/mount/settings"
)

// idleRulesInterval is the time between two checks for rules that have stopped matching.
const idleRulesInterval = time.Minute

// idleRules returns the topic rules that match no topic, with a warning for each. It returns
// nothing until all directories have been scanned.
func (d *daemon) idleRules() (names, warnings []string) {
	broker := d.volume.Broker()
	rules := d.settings().Retention.Topic
	if broker == nil || len(rules) == 0 || d.volume.Unread() > 0 {
		return nil, nil
	}
	return settings.IdleRules(broker, rules, d.topicNames())
}

// topicNames returns the sorted names of the volume's topics.
func (d *daemon) topicNames() (topics []string) {
	for _, p := range d.volume.Partitions() {
		topics = append(topics, p.Name().Topic)
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// logIdleRules logs each rule that has become idle since the last call, and returns all warnings.
// The caller holds d.reloading.
func (d *daemon) logIdleRules() []string {
	names, warnings := d.idleRules()
	for i, name := range names {
		if !slices.Contains(d.loggedIdle, name) {
			d.log.Warn("a topic rule has no effect", "problem", warnings[i])
		}
	}
	d.loggedIdle = names
	return warnings
}

// watchIdleRules logs idle rules after the startup, and as topics are created and deleted.
func (d *daemon) watchIdleRules(ctx context.Context) {
	for tick := time.Tick(idleRulesInterval); d.volume.Complete(ctx) == nil; {
		d.reloading.Lock()
		d.logIdleRules()
		d.reloading.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
	}
}
