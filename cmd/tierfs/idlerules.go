package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/layout"
)

// idleRulesInterval is the time between two checks for rules that have stopped matching.
const idleRulesInterval = time.Minute

// idleRules returns the names of the rules that match none of the topics, and a warning for each.
// Without topics it returns only the rules that cannot match any.
func idleRules(broker *layout.Broker, rules []config.Topic, topics []string) (names, warnings []string) {
	for _, rule := range rules {
		if anyMatches(rule.Name, topics) {
			continue
		}
		advice := config.SuggestPattern(rule.Name, topics)
		if broker.TopicNumbers() && (strings.Trim(rule.Name, "0123456789/*?") != "" || !strings.ContainsAny(rule.Name, "/*?")) {
			advice = `this broker's topics are numbered on disk: write STREAM/TOPIC, such as "0/3" or "0/*"`
		}
		if len(topics) > 0 || advice != "" {
			names = append(names, rule.Name)
			warnings = append(warnings, withAdvice(fmt.Sprintf("the rule %q in [[retention.topic]] matches no topic", rule.Name), advice))
		}
	}
	return names, warnings
}

func anyMatches(pattern string, topics []string) bool {
	return slices.ContainsFunc(topics, func(topic string) bool { return config.Match(pattern, topic) })
}

func withAdvice(problem, advice string) string {
	if advice == "" {
		return problem
	}
	return problem + " (" + advice + ")"
}

// idleRules checks the current rules. It finds nothing until all directories have been read.
func (d *daemon) idleRules() (names, warnings []string) {
	broker, rules := d.volume.Broker(), d.settings().Retention.Topic
	if broker == nil || len(rules) == 0 || d.volume.Unread() > 0 {
		return nil, nil
	}
	return idleRules(broker, rules, d.topicNames())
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

// watchIdleRules logs idle rules after the start, and as topics are created and deleted.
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
