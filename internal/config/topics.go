package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
)

// topicPath is the key of the list of topics.
const topicPath = "retention.topic"

// For returns the retention rule of a topic: the first entry whose name matches, or the defaults.
// An Iggy topic is named "stream/topic".
func (r *Retention) For(topic string) Topic {
	if i := r.entryOf(topic); i >= 0 {
		return r.Topic[i]
	}
	return r.defaultTopic()
}

// HistoryOf returns how long the backup keeps the records that Kafka removes from a topic. It is 0
// without the backup, and if tiering is off for the topic.
func (c *Config) HistoryOf(topic string) time.Duration {
	if !c.Backup.Enabled {
		return 0
	}
	return c.HistoryWithBackup(topic)
}

// HistoryWithBackup returns what [Config.HistoryOf] would return with the backup.
func (c *Config) HistoryWithBackup(topic string) time.Duration {
	rule := c.defaultRule()
	if i := c.Retention.entryOf(topic); i >= 0 {
		rule = c.Retention.Topic[i]
	}
	if !rule.TieredStorage {
		return 0
	}
	return rule.History.Std()
}

// entryOf returns the index of the first entry that matches a topic, or -1.
func (r *Retention) entryOf(topic string) int {
	return slices.IndexFunc(r.Topic, func(t Topic) bool { return Match(t.Name, topic) })
}

// SizeIsPerPartition reports whether the size limit of a topic applies to each of its partitions.
// The default size does, also when an entry inherits it. An entry's own size is for the whole topic.
func (c *Config) SizeIsPerPartition(topic string) bool {
	i := c.Retention.entryOf(topic)
	return i < 0 || c.inheritsSize(i)
}

// topicSizeKey is the key of the size within an entry.
const topicSizeKey = "local_retention_size"

// inheritsSize reports whether the i-th entry leaves its size out. An unlimited size counts as the
// entry's own, because it means the same either way.
func (c *Config) inheritsSize(i int) bool {
	size := c.Retention.Topic[i].LocalRetentionSize
	return size != UnlimitedBytes && size == c.Retention.DefaultLocalRetentionSize &&
		c.Origin(fmt.Sprintf("%s.%d.%s", topicPath, i, topicSizeKey)).Source == FromDefault
}

// defaultRule returns the values that an entry inherits.
func (c *Config) defaultRule() Topic {
	rule := c.Retention.defaultTopic()
	rule.History = c.Backup.History
	return rule
}

func (r *Retention) defaultTopic() Topic {
	return Topic{
		Name:               "*",
		TieredStorage:      r.TieredStorage,
		LocalRetentionAge:  r.DefaultLocalRetentionAge,
		LocalRetentionSize: r.DefaultLocalRetentionSize,
	}
}

// Match reports whether all of name matches pattern. In the pattern, * matches any sequence of
// characters, including "/" and the empty sequence, and ? matches a single character.
func Match(pattern, name string) bool {
	return match(pattern, name, func(p, n byte) bool { return p == '?' || p == n })
}

// match is like Match, but calls matchChar to compare a pattern character other than * with a
// character of the name.
func match(pattern, name string, matchChar func(p, n byte) bool) bool {
	star, mark := -1, 0
	p, n := 0, 0
	for n < len(name) {
		switch {
		case p < len(pattern) && pattern[p] == '*':
			star, mark = p, n
			p++
		case p < len(pattern) && matchChar(pattern[p], name[n]):
			p++
			n++
		case star >= 0: // let the last * match one more character
			mark++
			p, n = star+1, mark
		default:
			return false
		}
	}
	return strings.Trim(pattern[p:], "*") == ""
}

// setTopics saves a source's list until all sources are read. A source with higher precedence
// replaces the list, and entries inherit the final defaults.
func (l *loader) setTopics(v any, origin func(path string) Origin) error {
	tables, ok := topicList(v)
	if !ok {
		return &Error{
			Where: origin(topicPath).Where, Key: topicPath, Problem: "is not a list of tables",
			Remedy: "start each entry with [[retention.topic]]",
		}
	}
	l.topicTables = tables
	l.topicOrigin = origin
	l.cfg.origins[topicPath] = origin(topicPath)
	return nil
}

func topicList(v any) ([]map[string]any, bool) {
	switch v := v.(type) {
	case []map[string]any:
		return v, true
	case []any: // inline tables
		var list []map[string]any
		for _, item := range v {
			table, ok := item.(map[string]any)
			if !ok {
				return nil, false
			}
			list = append(list, table)
		}
		return list, true
	}
	return nil, false
}

// topics builds the entries of retention.topic.
func (l *loader) topics() error {
	for i, table := range l.topicTables {
		topic := l.cfg.defaultRule()
		topic.Name = ""
		prefix := fmt.Sprintf("%s.%d.", topicPath, i)
		entry := loader{cfg: l.cfg, keys: make(map[string]key)}
		for _, k := range fields(prefix, reflect.ValueOf(&topic).Elem()) {
			entry.keys[k.path] = k
		}
		if err := entry.table(prefix, table, l.topicOrigin); err != nil {
			return err
		}
		l.cfg.Retention.Topic = append(l.cfg.Retention.Topic, topic)
	}
	return nil
}
