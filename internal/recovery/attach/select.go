package attach

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
)

// Selection chooses topics in the source store, and names them in the target cluster.
type Selection struct {
	Cluster string // the source cluster; it may be empty if only one has matching topics
	Topics  config.TopicFilter
	// TopicIDs chooses among the topics of one name. NamedIDs are those of its keys that must
	// match a selected topic.
	TopicIDs map[string]string
	NamedIDs []string
	Rename   map[string]string // from the source's name to the target's
	// Until cuts the logs at a time, unless it is zero. UntilText is the flag's value, which stays
	// the same when a command with a relative time is repeated.
	Until     time.Time
	UntilText string
	// AtText is the value of --at, or "". The topics are then those of the last complete recovery point
	// before At, or of the newest one if At is zero.
	At     time.Time
	AtText string
	// IncludeRemoved begins each log at the oldest record that backup.history keeps.
	IncludeRemoved bool
	// ProgressTopics has patterns for the topics that end at the recovery point, besides Connect's.
	ProgressTopics []string
}

// String returns the selection as flags. Equal selections have equal strings. It omits the cluster,
// because a repeated command may need a --cluster that the first one did not.
func (s Selection) String() string {
	var flags []string
	for _, pattern := range distinct(s.Topics) {
		flags = append(flags, "--topic", pattern)
	}
	if s.UntilText != "" {
		flags = append(flags, "--until", s.UntilText)
	}
	if s.AtText != "" {
		flags = append(flags, "--at", s.AtText)
	}
	if s.IncludeRemoved {
		flags = append(flags, "--include-removed")
	}
	for _, pattern := range distinct(s.ProgressTopics) {
		flags = append(flags, "--progress-topic", pattern)
	}
	for _, name := range slices.Sorted(maps.Keys(s.TopicIDs)) {
		flags = append(flags, "--topic-id", name+"="+s.TopicIDs[name])
	}
	for _, name := range slices.Sorted(maps.Keys(s.Rename)) {
		flags = append(flags, "--rename", name+"="+s.Rename[name])
	}
	return strings.Join(flags, " ")
}

func (s Selection) matches(topic string) bool { return s.Topics.Match(topic) }

// candidate is a topic that the catalog or the saved state knows.
type candidate struct {
	catalog.Topic
	saved *clusterstate.Topic // nil if the saved state does not have it
	state *clusterstate.State // of the cluster's incarnation that had the topic; nil if saved is
	logs  []clusterstate.Log  // at the point of --at, by partition number
}

// isUntiered reports whether the topic is outside the backup. Other mounts than the writer of the state may have
// other settings.
func (c *candidate) isUntiered() bool {
	isCovered := func(number int32) bool { return c.Coverage(number) == catalog.Covered }
	return c.saved != nil && c.saved.Untiered && !slices.ContainsFunc(c.Partitions, isCovered)
}

// skips reports whether a topic that the patterns match is not selected, because tiering is off for it.
func (s Selection) skips(c *candidate) bool {
	return c.isUntiered() && !slices.Contains(s.Topics, c.Name)
}

// chooseCluster returns the id of the only cluster that has selected topics. A topic in done
// counts only for the cluster from which it was attached, although the target may have uploaded it
// to the same store since. An earlier plan therefore never decides where another topic comes from.
func (s Selection) chooseCluster(topics []catalog.Topic, done map[string]string, target string) (string, error) {
	var all, names []string
	matching := slices.Collect(maps.Values(done))
	for _, t := range topics {
		all = append(all, t.Cluster)
		if s.Cluster != "" && t.Cluster != s.Cluster {
			continue
		}
		names = append(names, t.Name)
		_, isDone := done[s.targetName(t.Name)]
		if id := s.TopicIDs[t.Name]; !isDone && s.matches(t.Name) && (id == "" || id == t.ID) {
			matching = append(matching, t.Cluster)
		}
	}
	all, matching = distinct(all), distinct(matching)
	switch {
	case len(all) == 0:
		return "", errors.New("the store has no Kafka topics; check the store and its prefix")
	case s.Cluster != "" && !slices.Contains(all, s.Cluster):
		return "", human.Usage(fmt.Errorf("--cluster %s: the store has only topics of %s", s.Cluster, strings.Join(all, ", ")))
	case s.Cluster != "":
		return s.Cluster, nil
	case len(matching) == 1:
		return matching[0], nil
	case len(matching) > 1:
		if i := slices.Index(matching, target); i >= 0 {
			matching[i] += ", which is the target"
		}
		return "", human.Usage(fmt.Errorf("the store has such topics of %d clusters (%s); choose one with --cluster", len(matching), strings.Join(matching, "; ")))
	case len(all) == 1:
		return all[0], nil // its saved state may have the topic
	}
	return "", s.noMatch(names)
}

func (s Selection) noMatch(names []string) error {
	if len(s.Topics) == 0 {
		return errors.New("the store has no topic to attach; select a deleted topic with --topic NAME; `tierfs topics --from STORE` lists them")
	}
	names = slices.DeleteFunc(names, s.matches) // these would suggest the pattern itself
	advice := config.SuggestPattern(s.Topics[0], names)
	if s.AtText != "" {
		problem := fmt.Sprintf("no topic that matches %q existed at the recovery point for --at %s", s.Topics[0], s.AtText)
		return fmt.Errorf("%s; `tierfs topics --from STORE --history` lists the times", human.WithAdvice(problem, advice))
	}
	problem := human.WithAdvice(fmt.Sprintf("no topic to attach matches %q", s.Topics[0]), advice)
	return fmt.Errorf("%s; a deleted topic needs its exact name; `tierfs topics --from STORE` lists the topics", problem)
}

// checkPatterns fails if one of several patterns matches none of the selected topics. all has the
// names of all topics in the source.
func (s Selection) checkPatterns(selected, all []string) error {
	if unmatched := s.Topics.Unmatched(selected); len(s.Topics) > 1 && len(unmatched) > 0 {
		return Selection{Topics: unmatched}.noMatch(all)
	}
	return nil
}

// candidates returns the topics of a cluster by name. state may be nil.
func candidates(topics []catalog.Topic, cluster string, state *clusterstate.State) map[string][]*candidate {
	byName, byID := map[string][]*candidate{}, map[string]*candidate{}
	for _, t := range topics {
		if t.Cluster == cluster {
			byID[t.ID] = &candidate{Topic: t}
			byName[t.Name] = append(byName[t.Name], byID[t.ID])
		}
	}
	for _, one := range state.Incarnations() {
		for i, t := range one.Topics {
			c := byID[t.ID]
			if c == nil && t.Deleted.IsZero() && (one == state || byName[t.Name] == nil) {
				c = &candidate{Topic: catalog.Topic{Cluster: cluster, ID: t.ID, Name: t.Name}}
				byName[t.Name] = append(byName[t.Name], c)
			}
			if c != nil && c.saved == nil {
				c.saved = &one.Topics[i]
				c.state = one
				c.Deleted = cmp.Or(c.Deleted, t.Deleted)
			}
		}
	}
	return byName
}

// withoutSuperseded leaves out the topics of a name that a later cluster with the same id has again,
// as it does after their attach.
func withoutSuperseded(all []*candidate) []*candidate {
	exists := func(c *candidate) bool { return c.state != nil && c.Deleted.IsZero() }
	return slices.DeleteFunc(slices.Clone(all), func(c *candidate) bool {
		isLater := func(other *candidate) bool { return exists(other) && other.state.Captured.After(c.state.Captured) }
		return exists(c) && slices.ContainsFunc(all, isLater)
	})
}

// choose returns the selected one among the topics of a name, or nil if all are deleted and none is
// selected explicitly.
func (s Selection) choose(name string, all []*candidate) (*candidate, error) {
	id := s.TopicIDs[name]
	choices := slices.DeleteFunc(slices.Clone(all), func(c *candidate) bool {
		if id != "" {
			return c.ID != id
		}
		return !slices.Contains(s.Topics, name) && !c.Deleted.IsZero()
	})
	switch {
	case len(choices) == 1:
		return choices[0], nil
	case len(choices) == 0 && id == "":
		return nil, nil
	}
	var ids []string
	for _, c := range all {
		if c.Deleted.IsZero() {
			ids = append(ids, c.ID)
		} else {
			ids = append(ids, fmt.Sprintf("%s (deleted at %s)", c.ID, human.Time(c.Deleted)))
		}
	}
	if id != "" {
		return nil, fmt.Errorf("the store has no topic of this name with the id %s, only %s", id, strings.Join(ids, ", "))
	}
	return nil, fmt.Errorf("the store has %d topics of this name: %s; choose one with --topic-id %s=ID", len(all), strings.Join(ids, ", "), name)
}

// checkNames fails if a flag names a topic that is not selected, or if two topics would get the
// same name.
func (s Selection) checkNames(selected []string) error {
	for _, name := range s.NamedIDs {
		if !slices.Contains(selected, name) {
			return human.Usage(fmt.Errorf("--topic-id %s: no selected topic has this name%s", name, human.Suggestion(name, selected)))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.Rename)) {
		if !slices.Contains(selected, name) {
			return human.Usage(fmt.Errorf("--rename %s: no selected topic has this name%s; a deleted topic needs --topic %[1]s",
				name, human.Suggestion(name, selected)))
		}
	}
	from := map[string]string{}
	for _, name := range selected {
		to := s.targetName(name)
		if other, taken := from[to]; taken {
			return human.Usage(fmt.Errorf("--rename: both %s and %s would be named %s", other, name, to))
		}
		from[to] = name
	}
	return nil
}

func (s Selection) targetName(name string) string { return cmp.Or(s.Rename[name], name) }

func (s Selection) sourceName(targetName string) string {
	for old, renamed := range s.Rename {
		if renamed == targetName {
			return old
		}
	}
	return targetName
}

func distinct[T cmp.Ordered](values []T) []T {
	return slices.Compact(slices.Sorted(slices.Values(values)))
}

// maxListed is how many items a message lists.
const maxListed = 5

// listSome joins the first items, and counts the others.
func listSome(items []string, separator string) string {
	if len(items) > maxListed {
		return fmt.Sprintf("%s%sand %d more",
			strings.Join(items[:maxListed], separator), separator, len(items)-maxListed)
	}
	return strings.Join(items, separator)
}
