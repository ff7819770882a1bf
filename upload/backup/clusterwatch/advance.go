package clusterwatch

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

const (
	// missingGrace is how long an offset is kept after Kafka has stopped reporting it. It exceeds
	// the time that a topic's deletion takes to reach all brokers.
	missingGrace = 30 * time.Second
	// maxEarlier is the number of other clusters whose last state a volume keeps.
	maxEarlier = 3
)

// transition computes a state from the previous state and a reading.
type transition struct {
	previous, next *clusterstate.State
	*reading
	keepDeleted time.Duration

	verified map[string]bool // the ids of the topics that existed throughout the capture
	frozen   map[string]bool // the ids of the topics whose previous values are kept
}

// advance returns the state that follows previous, which is nil before the first capture.
func advance(previous *clusterstate.State, r *reading, keepDeleted time.Duration) *clusterstate.State {
	next := r.outline()
	next.ACLs = r.acls
	next.Quotas = r.quotas
	previous = predecessor(previous, next)
	next.Topics = nil
	next.Earlier = previous.Earlier
	t := transition{
		previous: previous, next: next, reading: r, keepDeleted: keepDeleted, verified: map[string]bool{}, frozen: map[string]bool{},
	}
	t.existingTopics()
	t.missingTopics()
	t.offsets()
	t.shareGroups()
	t.next.NoAuthorizer = errors.Is(r.aclError, kerr.SecurityDisabled)
	if r.aclError != nil && (!t.next.NoAuthorizer || len(previous.ACLs) > 0) {
		t.next.ACLs = previous.ACLs
		t.fail(clusterstate.PartACLs, r.aclError)
	}
	if r.quotaError != nil {
		t.next.Quotas = previous.Quotas
		t.fail(clusterstate.PartQuotas, r.quotaError)
	}
	t.next.Sort()
	return t.next
}

// outline returns a state with only what the first listing shows.
func (r *reading) outline() *clusterstate.State {
	return &clusterstate.State{
		Cluster: r.cluster, OffsetsTopic: r.before.offsetsTopic, Directory: r.directory, Captured: r.at,
		Topics: slices.Collect(maps.Values(r.before.topics)),
	}
}

// predecessor returns the state that next continues. s is the volume's last state, or nil. If the
// volume has passed to another cluster, as it may after a disaster, s is kept in Earlier. That also
// applies to a new cluster with the same id.
func predecessor(s, next *clusterstate.State) *clusterstate.State {
	result := clusterstate.State{Cluster: next.Cluster}
	if s == nil {
		return &result
	}
	last := *s
	last.Earlier = nil
	earlier := append([]*clusterstate.State{&last}, s.Earlier...)
	continues := func(e *clusterstate.State) bool { return e.Cluster == next.Cluster && !next.Replaces(e) }
	if i := slices.IndexFunc(earlier, continues); i >= 0 {
		result = *earlier[i]
		earlier = slices.Delete(earlier, i, i+1)
	}
	// An empty state must not displace a lost cluster's, however often the volume is formatted.
	earlier = slices.DeleteFunc(earlier, func(e *clusterstate.State) bool { return len(e.Topics) == 0 })
	result.Earlier = append(result.Earlier, earlier[:min(len(earlier), maxEarlier)]...)
	return &result
}

// fail records the failure of a part, unless err is nil.
func (t *transition) fail(part clusterstate.Part, err error) {
	if err != nil {
		t.next.Failures = append(t.next.Failures, clusterstate.Failure{Part: part, Error: err.Error(), Complete: t.previous.Complete(part)})
	}
}

// firstError summarizes the errors of several topics or groups. It returns nil if there is none.
func firstError(kind string, errs map[string]error) error {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(errs)), func(name string) bool { return errs[name] == nil })
	switch len(names) {
	case 0:
		return nil
	case 1:
		return fmt.Errorf("%s %q: %w", kind, names[0], errs[names[0]])
	}
	return fmt.Errorf("%s %q and %d more: %w", kind, names[0], len(names)-1, errs[names[0]])
}

// existingTopics adds the topics that had the same id before and after the other requests. For any
// other topic, a response may describe its deletion or its successor.
func (t *transition) existingTopics() {
	known := map[string]*clusterstate.Topic{}
	for i, topic := range t.previous.Topics {
		known[topic.ID] = &t.previous.Topics[i]
	}
	failed := map[string]error{}
	for name, topic := range t.after.topics {
		if t.before.topics[name].ID != topic.ID {
			continue
		}
		topic.Configs = t.configs.values[name].explicit
		topic.Effective = t.configs.values[name].effective
		failed[name] = t.configs.errors[name]
		if old := known[topic.ID]; old != nil && failed[name] != nil {
			topic.Configs = old.Configs
			topic.Effective = old.Effective
			topic.Read = cmp.Or(old.Read, t.previous.Captured)
		}
		t.next.Topics = append(t.next.Topics, topic)
		t.verified[topic.ID] = true
	}
	t.fail(clusterstate.PartTopics, firstError("topic", t.after.errors))
	t.fail(clusterstate.PartConfigs, firstError("topic", failed))
}

// missingTopics adds the other topics of the previous state. A topic counts as deleted only if
// Kafka says that its name is unknown or belongs to another topic.
func (t *transition) missingTopics() {
	for _, topic := range t.previous.Topics {
		if t.verified[topic.ID] {
			continue
		}
		topic.Read = cmp.Or(topic.Read, t.previous.Captured)
		if topic.Deleted.IsZero() && t.after.errors[topic.Name] == nil && t.after.topics[topic.Name].ID != topic.ID {
			topic.ACLs = t.previous.TopicACLs(&topic)
			topic.Deleted = t.at
		}
		isKept := t.keepDeleted > 0 && t.earliest.Sub(topic.Deleted) < t.keepDeleted
		if topic.Deleted.IsZero() || isKept {
			t.next.Topics = append(t.next.Topics, topic)
			t.frozen[topic.ID] = true
		}
	}
}

// offsets adds the consumer groups.
func (t *transition) offsets() {
	t.next.Groups = t.advanceGroups(t.previous.Groups, t.groups, t.groupErrors)
	t.fail(clusterstate.PartGroups, cmp.Or(firstError("group", t.groupErrors), t.listError))
}

// advanceGroups returns the groups of one type that follow the old ones.
func (t *transition) advanceGroups(old []clusterstate.Group, read map[string][]clusterstate.Offset, errs map[string]error) (next []clusterstate.Group) {
	previous := map[string]clusterstate.Group{}
	for _, g := range old {
		previous[g.Name] = g
	}
	for _, name := range distinct(slices.AppendSeq(slices.Collect(maps.Keys(previous)), maps.Keys(read))) {
		if g := t.group(name, previous[name], read[name], errs[name] != nil); len(g.Offsets) > 0 {
			next = append(next, g)
		}
	}
	return next
}

func (t *transition) group(name string, old clusterstate.Group, read []clusterstate.Offset, failed bool) clusterstate.Group {
	type partition struct {
		topic  string
		number int32
	}
	g := clusterstate.Group{Name: name, Configs: old.Configs}
	reported := map[partition]bool{}
	for _, o := range read {
		if t.verified[o.TopicID] {
			g.Offsets = append(g.Offsets, o)
			reported[partition{o.TopicID, o.Partition}] = true
		}
	}
	if failed {
		g.Read = cmp.Or(old.Read, t.previous.Captured)
	}
	for _, o := range old.Offsets {
		switch {
		case t.frozen[o.TopicID], failed && t.verified[o.TopicID]:
			g.Offsets = append(g.Offsets, o)
		case t.verified[o.TopicID] && !reported[partition{o.TopicID, o.Partition}]:
			o.Missing = cmp.Or(o.Missing, t.at)
			if t.at.Sub(o.Missing) < missingGrace {
				g.Offsets = append(g.Offsets, o)
			}
		}
	}
	return g
}

// knownNames returns the existing topics of a state, and the groups that have offsets in them.
func knownNames(s *clusterstate.State) (topics, groups []string) {
	exists := map[string]bool{}
	for _, t := range s.Topics {
		if t.Deleted.IsZero() {
			topics = append(topics, t.Name)
			exists[t.ID] = true
		}
	}
	for _, g := range s.Groups {
		if slices.ContainsFunc(g.Offsets, func(o clusterstate.Offset) bool { return exists[o.TopicID] }) {
			groups = append(groups, g.Name)
		}
	}
	return topics, groups
}
