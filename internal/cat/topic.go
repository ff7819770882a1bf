package cat

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/human"
)

// topic is the chosen topic.
type topic struct {
	cluster   string
	numbers   []int32 // of the partitions that the store has, ascending
	partition func(number int32) catalog.Partition
	kafka     *catalog.Topic // nil for Iggy
	// missing returns the partitions of which the store has nothing. It may be nil.
	missing  func(context.Context) ([]int32, error)
	siblings *topicList // of the same Kafka cluster
}

// topicList is a result of [catalog.Catalog.Topics].
type topicList struct {
	topics   []catalog.Topic
	findings []catalog.Finding
}

// noTopicError matches [ErrNoTopic], and has the text of the error that it wraps.
type noTopicError struct{ error }

func (e noTopicError) Unwrap() []error { return []error{e.error, ErrNoTopic} }

func (j *job) findTopic(ctx context.Context, r *Report, known *topicList) (topic, error) {
	if len(j.catalog.Volumes()) == 0 {
		return topic{}, catalog.ErrNoVolumes
	}
	if strings.Contains(j.Topic, "/") { // which no Kafka topic has
		if j.Cluster != "" || j.TopicID != "" {
			return topic{}, human.Usage(errors.New("--cluster and --topic-id apply only to Kafka; --volume chooses an Iggy server"))
		}
		if j.IncludeRemoved {
			return topic{}, human.Usage(errors.New("--include-removed applies only to Kafka, because only its backup has a history"))
		}
		return j.findIggyTopic(ctx, r)
	}
	if known == nil {
		topics, findings, err := j.catalog.Topics(ctx)
		if err != nil {
			return topic{}, err
		}
		known = &topicList{topics, findings}
	}
	all := known.topics
	r.Findings = slices.DeleteFunc(slices.Clone(known.findings), func(f catalog.Finding) bool {
		return f.Partition != "" && catalog.TopicOf(f.Partition) != j.Topic
	})
	t, err := j.choose(all, r)
	isWanted := func(t catalog.Topic) bool { return t.Name == j.Topic && cmp.Or(j.Cluster, t.Cluster) == t.Cluster }
	if !slices.ContainsFunc(all, isWanted) {
		return topic{}, noTopicError{err}
	}
	if err != nil {
		return topic{}, err
	}
	r.Deleted = t.Deleted
	found := topic{cluster: t.Cluster, numbers: t.Partitions, partition: t.Partition, kafka: &t}
	siblings := slices.DeleteFunc(slices.Clone(all), func(other catalog.Topic) bool {
		return other.Cluster != t.Cluster || other.Concurrent != t.Concurrent
	})
	found.siblings = &topicList{siblings, known.findings}
	if t.Clone == nil { // a clone has only the partitions of one broker
		found.missing = func(ctx context.Context) ([]int32, error) { return j.missingPartitions(ctx, t) }
	}
	return found, nil
}

// choose returns the only Kafka topic that the options select. Within one cluster, it prefers the
// existing topic to its deleted predecessors.
func (j *job) choose(all []catalog.Topic, r *Report) (catalog.Topic, error) {
	named := slices.DeleteFunc(slices.Clone(all), func(t catalog.Topic) bool { return t.Name != j.Topic })
	chosen := slices.DeleteFunc(slices.Clone(named), func(t catalog.Topic) bool {
		return cmp.Or(j.Cluster, t.Cluster) != t.Cluster || cmp.Or(j.TopicID, t.ID) != t.ID ||
			j.Volume != cmp.Or(t.Clone, &catalog.Volume{}).Name
	})
	names := j.catalog.OmittedTopics("")
	exists := func(t catalog.Topic) bool { return t.Deleted.IsZero() }
	deleted := slices.DeleteFunc(slices.Clone(chosen), exists)
	oneCluster := !slices.ContainsFunc(chosen, func(t catalog.Topic) bool { return t.Cluster != chosen[0].Cluster || t.CompetesWith(chosen[0]) })
	switch {
	case len(chosen) == 1:
		return chosen[0], nil
	case oneCluster && len(chosen) == len(deleted)+1:
		r.Predecessors = choices(deleted)
		return chosen[slices.IndexFunc(chosen, exists)], nil
	case len(chosen) > 1:
		return catalog.Topic{}, human.Usage(fmt.Errorf("the store has %d topics named %s; choose one with %s", len(chosen), j.Topic, choices(chosen)))
	case len(named) > 0 && j.Volume != "" &&
		!slices.ContainsFunc(named, func(t catalog.Topic) bool { return t.Clone != nil }):
		return catalog.Topic{}, human.Usage(fmt.Errorf("%s is a Kafka topic, which is read from all its replicas; omit --volume, which selects an Iggy server or a clone", j.Topic))
	case len(named) > 0:
		return catalog.Topic{}, human.Usage(fmt.Errorf("the flags select no topic named %s; use %s", j.Topic, choices(named)))
	case len(all)+len(names) == 0 &&
		slices.ContainsFunc(j.catalog.Volumes(), func(v *catalog.Volume) bool { return len(v.IggyPartitions()) > 0 }):
		return catalog.Topic{}, fmt.Errorf("the store has no topic %q; name an Iggy topic as STREAM/TOPIC, as `tierfs topics --from STORE` does", j.Topic)
	}
	for _, t := range all {
		names = append(names, t.Name)
	}
	if name := human.SuggestName(j.Topic, names); name != "" {
		return catalog.Topic{}, fmt.Errorf("the store has no topic %q; did you mean %s?", j.Topic, name)
	}
	return catalog.Topic{}, fmt.Errorf("the store has no topic %q; `tierfs topics --from STORE` lists the topics", j.Topic)
}

// choices lists the flags that select each of the topics.
func choices(topics []catalog.Topic) string {
	var list []string
	for _, t := range topics {
		text := "--topic-id " + t.Name + "=" + t.ID
		if t.Cluster != "" {
			text = "--cluster " + t.Cluster + " " + text
		}
		if t.Clone != nil {
			text += " --volume " + t.Clone.Name + " (a clone)"
		}
		if !t.Deleted.IsZero() {
			text += " (deleted at " + t.Deleted.UTC().Format(time.RFC3339) + ")"
		}
		list = append(list, text)
	}
	return strings.Join(list, ", or ")
}

func (j *job) missingPartitions(ctx context.Context, t catalog.Topic) (missing []int32, err error) {
	state, _, err := j.catalog.ClusterState(ctx, t.Cluster) // the topics have come with its findings
	count := t.Partitions[len(t.Partitions)-1]
	if saved := state.Topic(t.ID); saved != nil {
		count = max(count, saved.Partitions)
	}
	for number := range min(count, catalog.MaxPartitions) {
		if _, stored := slices.BinarySearch(t.Partitions, number); !stored {
			missing = append(missing, number)
		}
	}
	return missing, err
}

// findIggyTopic needs a volume, because nothing in the store identifies an Iggy cluster.
func (j *job) findIggyTopic(ctx context.Context, r *Report) (topic, error) {
	named := func(t catalog.Topic) bool { return t.Name == j.Topic }
	all, err := j.catalog.IggyTopics(ctx, false)
	if err == nil && !slices.ContainsFunc(all, named) {
		all, err = j.catalog.IggyTopics(ctx, true)
	}
	if err != nil {
		return topic{}, err
	}
	var volumes []string
	var chosen []catalog.Topic
	for _, t := range all {
		if !named(t) {
			continue
		}
		volumes = append(volumes, t.Iggy.Name)
		isDefault := j.Volume == "" && t.Clone == nil
		if t.Iggy.Name == j.Volume || isDefault {
			chosen = append(chosen, t)
		}
	}
	switch {
	case len(volumes) == 0:
		return topic{}, fmt.Errorf("the store has no topic %q; `tierfs topics --from STORE` lists the topics", j.Topic)
	case len(chosen) != 1:
		return topic{}, human.Usage(fmt.Errorf("the volumes with the topic %s are %s; choose one with --volume", j.Topic, strings.Join(volumes, ", ")))
	}
	r.Findings = chosen[0].Iggy.Findings
	return topic{numbers: chosen[0].Partitions, partition: chosen[0].Partition}, nil
}

// numberRanges formats ascending numbers, such as "0 to 3, 7".
func numberRanges(numbers []int32) string {
	var list []string
	for len(numbers) > 0 {
		n := 1
		for n < len(numbers) && numbers[n] == numbers[n-1]+1 {
			n++
		}
		list = append(list, fmt.Sprint(numbers[0]))
		if n > 1 {
			list[len(list)-1] += fmt.Sprint(" to ", numbers[n-1])
		}
		numbers = numbers[n:]
	}
	return strings.Join(list, ", ")
}
