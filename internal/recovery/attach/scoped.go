package attach

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// Scoped has the choices that apply only to some topics. Its patterns match the source's names.
type Scoped struct {
	// Configs override [Options.TopicConfigs]. A later one overrides an earlier one.
	Configs []ScopedConfig
	// AcceptLoss and AcceptRetention have the patterns for the options of these names. They accept
	// nothing that concerns the whole cluster.
	AcceptLoss, AcceptRetention []string
}

// ScopedConfig is a setting of the topics that match a pattern.
type ScopedConfig struct{ Pattern, Key, Value string }

// checkScopes fails if the pattern of a flag matches none of the selected topics.
func (o Options) checkScopes(selected []string) error {
	s := o.Scoped
	progress := slices.DeleteFunc(slices.Clone(o.ProgressTopics), func(pattern string) bool {
		return pattern == noRecognition
	})
	patterns := map[string][]string{
		"--accept-loss-for": s.AcceptLoss, "--accept-retention-for": s.AcceptRetention, "--progress-topic": progress,
	}
	for _, c := range s.Configs {
		patterns["--topic-config"] = append(patterns["--topic-config"], c.Pattern)
	}
	for _, flag := range slices.Sorted(maps.Keys(patterns)) {
		for _, pattern := range patterns[flag] {
			if !slices.ContainsFunc(selected, func(name string) bool { return config.Match(pattern, name) }) {
				return human.Usage(fmt.Errorf("%s: no selected topic matches %q; use the name that the topic has in the source, and select it with --topic too", flag, pattern))
			}
		}
	}
	return nil
}

// overrides returns the settings that the flags give to a topic.
func (o Options) overrides(t *attachplan.Topic) map[string]string {
	configs := map[string]string{}
	maps.Copy(configs, o.TopicConfigs)
	for _, c := range o.Scoped.Configs {
		if config.Match(c.Pattern, t.SourceName) {
			configs[c.Key] = c.Value
		}
	}
	return configs
}

// acceptsLoss reports whether a topic may lose something. topic is its name in the target.
func (o Options) acceptsLoss(topic string) bool {
	return o.AcceptLoss || o.matchesAny(o.Scoped.AcceptLoss, topic)
}

// acceptsRetention is like acceptsLoss for the records that retention deletes at once.
func (o Options) acceptsRetention(topic string) bool {
	return o.AcceptRetention || o.matchesAny(o.Scoped.AcceptRetention, topic)
}

func (s Selection) matchesAny(patterns []string, targetName string) bool {
	name := s.sourceName(targetName)
	return slices.ContainsFunc(patterns, func(pattern string) bool { return config.Match(pattern, name) })
}

// acceptsShortfall reports whether the flags accept a line of an earlier plan's Incomplete. A line
// about single topics begins with their names.
func (o Options) acceptsShortfall(plan *attachplan.Plan, line string) bool {
	names, _, _ := strings.Cut(line, ": ")
	for name := range strings.SplitSeq(names, ", ") {
		planned := slices.ContainsFunc(plan.Topics, func(t attachplan.Topic) bool { return t.Name == name })
		if !planned || !o.acceptsLoss(name) {
			return o.AcceptLoss
		}
	}
	return true
}
