package clusterwatch

import (
	"maps"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

const (
	maxSettings = 16  // of one change
	maxValue    = 100 // bytes of a setting in a change
)

// compareSettings returns a topic's change without its losses.
func (c *comparison) compareSettings(old, t clusterstate.Topic) clusterstate.Change {
	change := clusterstate.Change{Topic: t.Name, TopicID: t.ID, Before: c.previous.Ended, Read: c.previous.State.Captured, Seen: c.next.Ended}
	for _, l := range c.previous.Logs[t.ID] {
		change.Had += max(0, l.End-l.Start)
	}
	if maps.Equal(old.Effective, t.Effective) {
		return change
	}
	before, after := old.Retention(), t.Retention()
	for _, name := range slices.Sorted(maps.Keys(t.Effective)) {
		// Brokers of different versions know different settings, and a reassignment sets throttles.
		value, known := old.Effective[name]
		if !known || value == t.Effective[name] || strings.HasSuffix(name, ".throttled.replicas") {
			continue
		}
		s := clusterstate.Setting{Name: name, Old: shorten(value), New: shorten(t.Effective[name])}
		change.Settings = append(change.Settings, s)
		var removes bool
		switch name {
		case "cleanup.policy":
			change.Compacts = change.Had > 0 && !old.HasPolicy("compact") && t.HasPolicy("compact")
			removes = change.Compacts || (!old.HasPolicy("delete") && t.HasPolicy("delete"))
		case "retention.ms":
			removes = isLower(after.Age, before.Age)
		case "retention.bytes":
			removes = isLower(after.Bytes, before.Bytes)
		}
		if removes && !change.HasCause() {
			change.Cause = s
		}
	}
	change.Settings = limitSettings(change.Settings)
	return change
}

func shorten(value string) string { return value[:min(len(value), maxValue)] }

func limitSettings(all []clusterstate.Setting) []clusterstate.Setting {
	return all[:min(len(all), maxSettings)]
}

// isLower compares two limits, of which a negative one is unlimited.
func isLower[T ~int64](a, b T) bool { return a >= 0 && (b < 0 || a < b) }
