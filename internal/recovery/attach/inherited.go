package attach

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// mustPin reports whether a setting that a topic inherited from the source's brokers has to be set
// on the topic, because the target's brokers would give it another value.
func (g *generator) mustPin(d *draft, key, value string) bool {
	_, isFlag := g.overrides(&d.Topic)[key]
	// The local retention applies only with Kafka's own remote storage, which is not carried over.
	if isFlag || belongsToSource(key) || strings.HasPrefix(key, "local.retention.") {
		return false
	}
	if g.brokerConfigs == nil {
		return true
	}
	var defaults []string
	for _, broker := range g.brokerConfigs {
		if one, ok := topicDefault(broker, key); ok {
			defaults = append(defaults, one)
		}
	}
	if defaults == nil {
		d.topicOnly = append(d.topicOnly, key)
		return false
	}
	differs := slices.ContainsFunc(defaults, func(one string) bool { return !sameValue(one, value) })
	if differs {
		g.notePinned(d, key, value, strings.Join(distinct(defaults), " or "))
	}
	return differs
}

func (g *generator) notePinned(d *draft, key, value, targetValue string) {
	g.remark(d.Name, "the source's brokers had %s=%s and the target's have %s, so the source's value becomes a setting of the topic",
		key, value, targetValue)
}

// pinTopicOnly decides about the inherited settings for which the target has no broker setting. Its
// topics may have them all the same, like errors.deadletterqueue.group.enable in Kafka 4.4. Only the
// validation of the topics shows that.
func (g *generator) pinTopicOnly(ctx context.Context) error {
	differing := map[string]map[*draft]string{}
	for _, d := range g.drafts {
		for _, key := range d.topicOnly {
			value := d.source.saved.Effective[key]
			targetValue, known := g.topicDefaults[key]
			if !known {
				g.remark(d.Name, "the inherited %s=%s is not carried over, because the target's brokers have no such setting", key, value)
			} else if !sameValue(targetValue, value) {
				if differing[key] == nil {
					differing[key] = map[*draft]string{}
				}
				differing[key][d] = value
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(differing)) {
		if err := g.trySetting(ctx, key, differing[key]); err != nil {
			return err
		}
		for d := range differing[key] {
			if value, accepted := d.Configs[key]; accepted {
				g.notePinned(d, key, value, g.topicDefaults[key])
			}
		}
	}
	return nil
}

// topicDefault returns the value that a topic inherits from a broker with the given settings.
//
// The response to CreateTopics has such values too, but the controller computes them from its own
// properties file, which may differ from the brokers'.
func topicDefault(broker map[string]string, key string) (value string, known bool) {
	for _, name := range brokerNames(key) {
		value, ok := broker[name]
		known = known || ok
		if value == "" {
			continue
		}
		return inMilliseconds(name, value), true
	}
	return "", known
}

// inMilliseconds converts the value of a broker setting whose name ends with a larger unit of time.
func inMilliseconds(name, value string) string {
	n, err := strconv.ParseInt(value, 10, 64)
	switch {
	case err != nil || n < 0:
	case strings.HasSuffix(name, ".hours"):
		return strconv.FormatInt(n*time.Hour.Milliseconds(), 10)
	case strings.HasSuffix(name, ".minutes"):
		return strconv.FormatInt(n*time.Minute.Milliseconds(), 10)
	}
	return value
}

// brokerNames returns the broker settings that can supply a topic setting, by precedence.
func brokerNames(key string) []string {
	switch key {
	case "file.delete.delay.ms":
		return []string{"log.segment.delete.delay.ms"}
	case "flush.messages":
		return []string{"log.flush.interval.messages"}
	case "flush.ms":
		return []string{"log.flush.interval.ms", "log.flush.scheduler.interval.ms"}
	case "max.message.bytes":
		return []string{"message.max.bytes"}
	case "min.cleanable.dirty.ratio":
		return []string{"log.cleaner.min.cleanable.ratio"}
	case retentionMs:
		return []string{"log.retention.ms", "log.retention.minutes", "log.retention.hours"}
	case "segment.index.bytes":
		return []string{"log.index.size.max.bytes"}
	case "segment.jitter.ms":
		return []string{"log.roll.jitter.ms", "log.roll.jitter.hours"}
	case "segment.ms":
		return []string{"log.roll.ms", "log.roll.hours"}
	}
	return []string{"log." + key, "log.cleaner." + key, key}
}
