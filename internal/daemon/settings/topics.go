package settings

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
)

// IdleRules returns the names of the rules that match none of the topics, and a warning for each.
// Without topics, only the rules that can never match are returned.
func IdleRules(broker *layout.Broker, rules []config.Topic, topics []string) (names, warnings []string) {
	for _, rule := range rules {
		if AnyMatches(rule.Name, topics) {
			continue
		}
		advice := config.SuggestPattern(rule.Name, topics)
		if broker.TopicNumbers() &&
			(strings.Trim(rule.Name, "0123456789/*?") != "" || !strings.ContainsAny(rule.Name, "/*?")) {
			advice = `this broker's topics are numbered on disk: write STREAM/TOPIC, such as "0/3" or "0/*"`
		}
		if len(topics) > 0 || advice != "" {
			names = append(names, rule.Name)
			warnings = append(warnings, human.WithAdvice(fmt.Sprintf("the rule %q in [[retention.topic]] matches no topic", rule.Name), advice))
		}
	}
	return names, warnings
}

// AnyMatches reports whether the pattern matches at least one of the topics.
func AnyMatches(pattern string, topics []string) bool {
	return slices.ContainsFunc(topics, func(topic string) bool { return config.Match(pattern, topic) })
}

// NoTopicError returns the error for a pattern that matches none of the topics of a mount.
func NoTopicError(mountpoint, pattern string, topics []string) error {
	problem := human.WithAdvice(fmt.Sprintf("no topic matches %q", pattern), config.SuggestPattern(pattern, topics))
	return fmt.Errorf("%s: %s; `tierfs status --topics` lists them", mountpoint, problem)
}

// PartitionMatches reports whether a partition matches a topic filter and a partition number. An
// empty filter and a nil number match every partition.
func PartitionMatches(p layout.Partition, topics config.TopicFilter, number *uint32) bool {
	return topics.Match(p.Topic) && (number == nil || p.Number == fmt.Sprint(*number))
}
