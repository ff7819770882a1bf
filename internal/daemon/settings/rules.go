package settings

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/volume/retention"
	"github.com/tierfs/tierfs/upload/evict"
)

// These are the special values of Kafka's local.retention.ms and local.retention.bytes.
const (
	kafkaUnlimited   = -1
	kafkaAsRetention = -2 // the value of retention.ms or retention.bytes; the default
)

// Rules combines the topic rules of the settings with the topic settings that Kafka has reported.
// Its methods may be called in parallel, and never block.
type Rules struct {
	// KeepsBackup is set while the store keeps a backup although the settings lack backup.enabled. Compacted
	// topics are still uploaded then, because the log cleaner would otherwise end their stored logs.
	KeepsBackup atomic.Bool

	settings func() *config.Config
	reported atomic.Pointer[report] // nil until the first Update

	mu      sync.Mutex
	awaited map[topicKey]need // the topics that Kafka has not reported
}

// need says when the settings of a topic were first and last needed.
type need struct{ first, last time.Time }

// forgetAfter is the time without a need after which an unreported topic counts as deleted.
const forgetAfter = time.Hour

// topicKey identifies a topic by its id, or by its name if the id is unknown.
type topicKey struct{ name, id string }

func keyOf(name, id string) topicKey {
	if id != "" {
		return topicKey{id: id}
	}
	return topicKey{name: name}
}

// report has the topics of one cluster state whose settings are known. It is immutable.
type report struct {
	at     time.Time // no topic's settings are older
	topics map[topicKey]*clusterstate.Topic
}

// NewRules returns rules that call settings for the current settings.
func NewRules(settings func() *config.Config) *Rules {
	return &Rules{settings: settings, awaited: map[topicKey]need{}}
}

// Update replaces the topic settings with those of a cluster state.
func (r *Rules) Update(s *clusterstate.State) {
	now := &report{at: s.Captured, topics: make(map[topicKey]*clusterstate.Topic, 2*len(s.Topics))}
	for _, f := range s.Failures {
		if f.Part == clusterstate.PartConfigs {
			now.at = f.Complete
		}
	}
	for i := range s.Topics {
		if t := &s.Topics[i]; t.Effective != nil {
			now.topics[keyOf(t.Name, t.ID)] = t
			if t.Deleted.IsZero() {
				now.topics[keyOf(t.Name, "")] = t
			}
		}
	}
	r.reported.Store(now)
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, needed := range r.awaited {
		if now.topics[key] != nil || time.Since(needed.last) > forgetAfter {
			delete(r.awaited, key)
		}
	}
}

// topic returns what Kafka has last reported about a topic, and when. It returns nil for an unknown
// topic.
func (r *Rules) topic(name, id string) (*clusterstate.Topic, time.Time) {
	if last := r.reported.Load(); last != nil {
		return last.topics[keyOf(name, id)], last.at
	}
	return nil, time.Time{}
}

// Reported returns what Kafka has last reported about the existing topic of a name, or nil.
func (r *Rules) Reported(name string) *clusterstate.Topic {
	t, _ := r.topic(name, "")
	return t
}

// reportTimeout returns how long a report is recent, and how long the first one is awaited.
func reportTimeout(c *config.Config) time.Duration {
	return max(5*time.Minute, 3*c.Backup.Interval.Std())
}

// hasPolicy reports whether a topic's cleanup.policy includes a value.
func hasPolicy(t *clusterstate.Topic, value string) bool {
	return slices.ContainsFunc(strings.Split(t.Effective["cleanup.policy"], ","), func(one string) bool {
		return strings.TrimSpace(one) == value
	})
}

// Compaction returns whether a topic is compacted, and how far it is tiered in that case. id may be
// empty. An old report that a topic is compacted stays valid, but one of the opposite does not.
func (r *Rules) Compaction(name, id string) retention.Compaction {
	c := r.settings()
	rule := c.Retention.For(name)
	if !rule.TieredStorage {
		return retention.Compaction{}
	}
	out := retention.Compaction{Upload: c.Backup.Enabled || r.KeepsBackup.Load() || rule.EvictCompacted, Evict: rule.EvictCompacted}
	out.EvictIfFull = rule.EvictCompacted || !ruleSets(c, name, "evict_compacted")
	t, at := r.topic(name, id)
	if t == nil {
		return out
	}
	if _, ok := t.Effective["cleanup.policy"]; hasPolicy(t, "compact") {
		out.Policy = retention.PolicyCompact
	} else if ok && time.Since(at) < reportTimeout(c) {
		out.Policy = retention.PolicyDelete
		out.Reported = at
	}
	return out
}

// Retention adjusts the rule of a topic, as [Retention] returns it, to Kafka's settings. id may be
// empty. known is false while those settings are awaited.
func (r *Rules) Retention(name, id string, rule evict.Rule) (adjusted evict.Rule, known bool) {
	c := r.settings()
	if c.Kafka.BootstrapServers == "" {
		return rule, true
	}
	t, _ := r.topic(name, id)
	switch {
	case t == nil && c.Kafka.TopicConfigs:
		return rule, false
	case t == nil: // only the cleanup policy is missing
		return rule, c.Retention.For(name).EvictCompacted || r.awaitedFor(keyOf(name, id)) >= reportTimeout(c)
	case !c.Kafka.TopicConfigs:
		return rule, true
	}
	if ms, ok := localRetention(t, "ms", ruleSets(c, name, "local_retention_age")); ok {
		rule.Age = time.Duration(evict.Unlimited)
		if ms < math.MaxInt64/int64(time.Millisecond) {
			rule.Age = time.Duration(ms) * time.Millisecond
		}
	}
	if bytes, ok := localRetention(t, "bytes", ruleSets(c, name, "local_retention_size")); ok {
		rule.Size = bytes
		rule.PerPartition = true
	}
	return rule, true
}

// TotalRetention returns how long Kafka keeps the records of a topic at most, or evict.Unlimited.
// id may be empty. known is false unless Kafka has reported the topic.
func (r *Rules) TotalRetention(name, id string) (age time.Duration, known bool) {
	t, _ := r.topic(name, id)
	if t == nil {
		return 0, false
	}
	ms, err := strconv.ParseInt(strings.TrimSpace(t.Effective["retention.ms"]), 10, 64)
	if err != nil {
		return 0, false
	}
	if ms < 0 || ms >= math.MaxInt64/int64(time.Millisecond) || !hasPolicy(t, "delete") {
		return time.Duration(evict.Unlimited), true
	}
	return time.Duration(ms) * time.Millisecond, true
}

// awaitedFor returns how long ago an unreported topic was first needed.
func (r *Rules) awaitedFor(key topicKey) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	first := cmp.Or(r.awaited[key].first, now)
	r.awaited[key] = need{first, now}
	return now.Sub(first)
}

// ruleSets reports whether the topic rule that matches a topic sets a key itself.
func ruleSets(c *config.Config, topic, key string) bool {
	i := slices.IndexFunc(c.Retention.Topic, func(t config.Topic) bool { return config.Match(t.Name, topic) })
	return i >= 0 && c.Origin(fmt.Sprintf("retention.topic.%d.%s", i, key)).Source != config.FromDefault
}

// localRetention returns a topic's local.retention.ms or local.retention.bytes, or evict.Unlimited.
// ok is false if tierfs' own settings apply. A value that the topic inherits from its broker does not
// override a topic rule, and Kafka's built-in default does not count as a value.
func localRetention(t *clusterstate.Topic, unit string, ruleSets bool) (limit int64, ok bool) {
	text, own := t.Configs["local.retention."+unit]
	if !own {
		text = t.Effective["local.retention."+unit]
	}
	limit, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	if err != nil || (!own && (ruleSets || limit == kafkaAsRetention)) {
		return 0, false
	}
	if limit == kafkaAsRetention {
		// Kafka deletes no segment of a topic that is only compacted.
		limit, err = strconv.ParseInt(t.Effective["retention."+unit], 10, 64)
		if err != nil || !hasPolicy(t, "delete") {
			limit = kafkaUnlimited
		}
	}
	if limit < 0 {
		return evict.Unlimited, true
	}
	return limit, true
}

// Text describes the local retention of a topic in a few words.
func (r *Rules) Text(name string) string {
	c := r.settings()
	topic := c.Retention.For(name)
	own := Retention(c, name)
	if !own.Tiered || !c.Kafka.TopicConfigs {
		return RetentionText(topic)
	}
	rule, known := r.Retention(name, "", own)
	switch {
	case !known:
		return "not known yet"
	case rule == own:
		return RetentionText(topic)
	}
	topic.LocalRetentionAge = config.Duration(rule.Age)
	topic.LocalRetentionSize = config.Bytes(rule.Size)
	return RetentionText(topic) + " (from Kafka)"
}
