package daemon

import (
	"context"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/volume"
)

// idleRulesInterval is the time between two checks for rules that have stopped matching.
const idleRulesInterval = time.Minute

// idle returns the topic rules that match no topic, with a warning for each. It returns
// nothing until all directories have been scanned.
func (t *topicRules) idle() (names, warnings []string) {
	broker := t.volume.Table.Broker()
	rules := t.settings.current().Retention.Topic
	if broker == nil || len(rules) == 0 || t.volume.Scanner.Remaining() > 0 {
		return nil, nil
	}
	return settings.IdleRules(broker, rules, topicNames(t.volume))
}

// topicNames returns the sorted names of a volume's topics.
func topicNames(volume *volume.Volume) (topics []string) {
	for _, p := range volume.Table.Partitions() {
		topics = append(topics, p.Name().Topic)
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// logIdle logs each rule that has become idle since the last call, and returns all warnings.
// The caller holds t.settings.reloading.
func (t *topicRules) logIdle() []string {
	names, warnings := t.idle()
	for i, name := range names {
		if !slices.Contains(t.loggedIdle, name) {
			t.log.Warn("a topic rule has no effect", "problem", warnings[i])
		}
	}
	t.loggedIdle = names
	return warnings
}

// watchIdle logs idle rules after the startup, and as topics are created and deleted.
func (t *topicRules) watchIdle(ctx context.Context) {
	for tick := time.Tick(idleRulesInterval); t.volume.Scanner.Wait(ctx) == nil; {
		t.settings.reloading.Lock()
		t.logIdle()
		t.settings.reloading.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
	}
}
