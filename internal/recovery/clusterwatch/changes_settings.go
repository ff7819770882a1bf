package clusterwatch

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/format/clusterstate"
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
	before, after := retentionOf(old), retentionOf(t)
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
			change.Compacts = change.Had > 0 && !hasPolicy(old, "compact") && hasPolicy(t, "compact")
			removes = change.Compacts || !hasPolicy(old, "delete") && hasPolicy(t, "delete")
		case "retention.ms":
			removes = isLower(after.age, before.age)
		case "retention.bytes":
			removes = isLower(after.bytes, before.bytes)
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

func hasPolicy(t clusterstate.Topic, policy string) bool {
	return strings.Contains(t.Effective["cleanup.policy"], policy)
}

// numberOf returns a numeric setting, or -1.
func numberOf(t clusterstate.Topic, name string) int64 {
	n, err := strconv.ParseInt(strings.TrimSpace(t.Effective[name]), 10, 64)
	if err != nil {
		return -1
	}
	return n
}

// retention has the limits at which Kafka deletes a topic's records. A negative value is no limit.
type retention struct {
	age   time.Duration
	bytes int64
}

func retentionOf(t clusterstate.Topic) retention {
	r := retention{age: -1, bytes: -1}
	if !hasPolicy(t, "delete") {
		return r
	}
	r.bytes = numberOf(t, "retention.bytes")
	if ms := numberOf(t, "retention.ms"); ms >= 0 && ms < math.MaxInt64/int64(time.Millisecond) {
		r.age = time.Duration(ms) * time.Millisecond
	}
	return r
}
