package follow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/serve/logview"
)

// Past has the topics of a recovery point, by name.
type Past struct {
	Cluster string
	Topics  map[string]PastTopic
}

// PastTopic has the ranges of a topic's logs, by partition number.
type PastTopic struct {
	ID     string
	Ranges []logview.Range
}

// Topics are the selected topics at one time. They are immutable.
type Topics struct {
	All    []*Topic // sorted by name
	byName map[string]*Topic
	byID   map[string]*Topic
}

// Topic is a selected topic.
type Topic struct {
	Name string
	ID   string // in Kafka's notation
	// Partitions are indexed by their numbers. They stay the same objects while the topic id does.
	Partitions []*Partition
	// Settings has the effective settings in the saved cluster state, and Own those among them that are
	// set on the topic. Both may be nil.
	Settings, Own map[string]string

	stored   catalog.Topic
	appeared time.Time // zero if it is in the first catalog
}

// Named returns a topic, or nil.
func (t *Topics) Named(name string) *Topic { return t.byName[name] }

// WithID returns a topic, or nil.
func (t *Topics) WithID(id string) *Topic { return t.byID[id] }

// Partition returns a partition, or nil. t may be nil.
func (t *Topic) Partition(number int32) *Partition {
	if t == nil || number < 0 || int(number) >= len(t.Partitions) {
		return nil
	}
	return t.Partitions[number]
}

// IsInternal reports whether a topic is one of Kafka's own.
func IsInternal(name string) bool { return strings.HasPrefix(name, "__") }

// selectTopics returns the topics that the options select. earlier is nil for the first catalog, which
// decides the cluster, and in which the options must select something.
func (b *Bucket) selectTopics(ctx context.Context, c *catalog.Catalog, earlier *Topics) (*Topics, error) {
	all, findings, err := c.Topics(ctx)
	if err != nil {
		return nil, err
	}
	b.problems.note(findings)
	all = slices.DeleteFunc(all, func(t catalog.Topic) bool { return t.Clone != nil })

	isFirst := earlier == nil
	if isFirst {
		earlier = &Topics{}
		if err := b.chooseCluster(ctx, c, all); err != nil {
			return nil, err
		}
	}
	state, _, err := c.ClusterState(ctx, b.opt.Cluster) // the topics have come with its findings
	if err != nil {
		return nil, err
	}

	topics := &Topics{byName: map[string]*Topic{}, byID: map[string]*Topic{}}
	candidates := b.candidates(all)
	for _, name := range slices.Sorted(maps.Keys(candidates)) {
		stored, err := choose(candidates[name], earlier.Named(name))
		if err != nil && isFirst && slices.Contains(b.opt.Topics, name) {
			return nil, human.Usage(fmt.Errorf("%s: %w", name, err))
		}
		if err != nil {
			b.problems.report(slog.LevelWarn, "a topic is not served", name, err)
			continue
		}

		// The store never gets the new records of such a topic, so it is served only by its exact name.
		isUntiered := b.past == nil && stored.AllHave(catalog.Omitted)
		if isUntiered && !slices.Contains(b.opt.Topics, name) {
			b.problems.report(slog.LevelInfo, "a topic is not served", name, errors.New("it is new, or tiering is off for it"))
			continue
		}

		t := &Topic{Name: name, ID: stored.ID, stored: stored}
		var count int32
		if saved := state.Topic(t.ID); saved != nil {
			count, t.Settings, t.Own = saved.Partitions, saved.Effective, saved.Configs
		}
		b.addPartitions(t, count, earlier.Named(name))
		topics.All = append(topics.All, t)
		topics.byName[name], topics.byID[t.ID] = t, t
	}
	b.checkBackup(topics, earlier, isFirst)

	if isFirst {
		b.reportSelection(topics)
	}
	return topics, nil
}

// selects reports whether the options select a topic, in any cluster.
func (b *Bucket) selects(t catalog.Topic) bool {
	if id := b.opt.TopicIDs[t.Name]; id != "" {
		return id == t.ID && b.opt.Topics.Match(t.Name)
	}
	if len(b.opt.Topics) == 0 {
		return t.Deleted.IsZero() && !IsInternal(t.Name)
	}
	return slices.Contains(b.opt.Topics, t.Name) || (t.Deleted.IsZero() && b.opt.Topics.Match(t.Name))
}

// chooseCluster sets the cluster in the options, and the recovery point if they ask for one.
func (b *Bucket) chooseCluster(ctx context.Context, c *catalog.Catalog, all []catalog.Topic) error {
	if b.opt.Past != nil {
		past, err := b.opt.Past(ctx, c)
		b.past, b.opt.Cluster = &past, past.Cluster
		return err
	}

	clusters := map[string]bool{}
	for _, t := range all {
		if b.selects(t) {
			clusters[t.Cluster] = true
		}
	}
	ids := slices.Sorted(maps.Keys(clusters))

	switch {
	case len(ids) == 0 && len(b.opt.Topics) > 0:
		return fmt.Errorf("no topic matches %s; `tierfs topics --from STORE` lists the topics", b.opt.Topics)
	case len(ids) == 0:
		return errors.New("the store has no Kafka topic to serve; a deleted one needs --topic with its name")
	case b.opt.Cluster != "" && !clusters[b.opt.Cluster]:
		return fmt.Errorf("the cluster %q has none of the topics; choose one of %q with --cluster", b.opt.Cluster, ids)
	case b.opt.Cluster == "" && len(ids) > 1:
		return human.Usage(fmt.Errorf("the store has topics of the clusters %q; choose one with --cluster", ids))
	}
	b.opt.Cluster = cmp.Or(b.opt.Cluster, ids[0])
	return nil
}

// candidates returns the selected topics of the cluster, by name.
func (b *Bucket) candidates(all []catalog.Topic) map[string][]catalog.Topic {
	byName := map[string][]catalog.Topic{}
	all = slices.DeleteFunc(all, func(t catalog.Topic) bool { return t.Cluster != b.opt.Cluster })
	if b.past == nil {
		for _, t := range all {
			competes := func(other catalog.Topic) bool { return t.CompetesWith(other) && b.selects(other) }
			isRival := t.Concurrent > 0 && b.opt.TopicIDs[t.Name] == "" && slices.ContainsFunc(all, competes)
			if b.selects(t) || isRival {
				byName[t.Name] = append(byName[t.Name], t)
			}
		}
		return byName
	}

	// The store may have nothing of a topic of that time. Its ranges then say so.
	for name, t := range b.past.Topics {
		if len(b.opt.Topics) > 0 || !IsInternal(name) {
			byName[name] = []catalog.Topic{{Cluster: b.opt.Cluster, ID: t.ID, Name: name}}
		}
	}
	for _, t := range all {
		if byName[t.Name] != nil && b.past.Topics[t.Name].ID == t.ID {
			byName[t.Name][0] = t
		}
	}
	return byName
}

// choose returns the topic to serve among those of one name. An existing topic is preferred to deleted
// ones of its cluster. If that does not decide, the topic that is being served remains.
func choose(named []catalog.Topic, served *Topic) (catalog.Topic, error) {
	existing := slices.DeleteFunc(slices.Clone(named), func(t catalog.Topic) bool { return !t.Deleted.IsZero() })
	if len(existing) > 0 && !slices.ContainsFunc(named, existing[0].CompetesWith) {
		named = existing
	}

	var choices []string
	for _, t := range named {
		if len(named) == 1 || (served != nil && served.ID == t.ID) {
			return t, nil
		}
		choices = append(choices, "--topic-id "+t.Name+"="+t.ID)
	}
	return catalog.Topic{}, fmt.Errorf("the store has %d topics of this name; choose one with %s", len(named), strings.Join(choices, ", or "))
}

// addPartitions gives a topic at least count partitions, and at least those that it had.
func (b *Bucket) addPartitions(t *Topic, count int32, earlier *Topic) {
	if n := len(t.stored.Partitions); n > 0 {
		count = max(count, t.stored.Partitions[n-1]+1)
	}
	if b.past != nil {
		count = int32(len(b.past.Topics[t.Name].Ranges))
	}

	if earlier != nil && earlier.ID == t.ID {
		t.Partitions = slices.Clip(earlier.Partitions)
	} else if earlier != nil {
		b.opt.Log.Warn("a topic was recreated, so its consumers reset their offsets", "topic", t.Name, "id", t.ID)
	}
	for number := int32(len(t.Partitions)); number < min(count, catalog.MaxPartitions); number++ {
		t.Partitions = append(t.Partitions, &Partition{bucket: b, Topic: t.Name, TopicID: t.ID, Number: number})
	}
}

// checkBackup reports the topics that no backup covers. A new topic has a grace period,
// because a manifest can name it before a tail index does.
func (b *Bucket) checkBackup(topics, earlier *Topics, isFirst bool) {
	var withoutBackup, omitted []string
	for _, t := range topics.All {
		if before := earlier.WithID(t.ID); before != nil {
			t.appeared = before.appeared
		} else if !isFirst {
			t.appeared = time.Now()
		}

		isLive := b.past == nil && t.stored.Deleted.IsZero()
		hasNoBackup := func(number int32) bool { return t.stored.Coverage(number) == catalog.NoBackup }
		switch {
		case !isLive || time.Since(t.appeared) < maxAge:
		case slices.ContainsFunc(t.stored.Partitions, hasNoBackup):
			withoutBackup = append(withoutBackup, t.Name)
		case t.stored.AllHave(catalog.Omitted):
			omitted = append(omitted, t.Name)
		}
	}

	report := func(names []string, message, cause string) {
		if len(names) > 0 {
			err := fmt.Errorf("no backup covers %s, such as %s: %s", human.Quantity(int64(len(names)), "topic"), names[0], cause)
			b.problems.report(slog.LevelWarn, message, "", err)
		}
	}
	report(withoutBackup, "clients get no records of active segments or of compacted topics",
		"the mount of a broker lacks backup.enabled, or its backup has not completed a round yet")
	report(omitted, "clients get no new records of some topics",
		"such a topic is new, or its tiering is off, which `tierfs status` on its broker shows")
}

// reportSelection logs what an operator may not expect of the first selection.
func (b *Bucket) reportSelection(topics *Topics) {
	for _, pattern := range b.opt.Topics.Unmatched(slices.Collect(maps.Keys(topics.byName))) {
		b.opt.Log.Warn("no topic matches --topic yet", "pattern", pattern)
	}
	for name, id := range b.opt.TopicIDs {
		if b.opt.Topics.Match(name) && topics.Named(name) == nil {
			b.opt.Log.Warn("the store has no topic with both the name and the id of --topic-id", "topic", name, "id", id)
		}
	}
	for _, t := range topics.All {
		if !t.stored.Deleted.IsZero() {
			b.opt.Log.Info("the topic was deleted", "topic", t.Name, "at", human.Minute(t.stored.Deleted))
		}
	}
}

// updateLogs frees the logs that are unused, and replaces the outdated ones.
func (s *snapshot) updateLogs() {
	for _, t := range s.topics.All {
		for _, p := range t.Partitions {
			p.update(s)
		}
	}
}
