package clusterstate

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Failure returns the failure of a part, or nil if the part is complete.
func (s *State) Failure(part Part) *Failure {
	if i := slices.IndexFunc(s.Failures, func(f Failure) bool { return f.Part == part }); i >= 0 {
		return &s.Failures[i]
	}
	return nil
}

// Complete returns when a part was last read completely, or zero if it never was.
func (s *State) Complete(part Part) time.Time {
	if f := s.Failure(part); f != nil {
		return f.Complete
	}
	if part == PartShareGroups && !s.ShareGroupsRead {
		return time.Time{}
	}
	return s.Captured
}

// captureOverlap is how much later than another capture one can begin and still have the older list
// of topics, because requests take time and clocks differ.
const captureOverlap = 2 * time.Minute

// Merge completes a state from an older state of the same cluster, and returns the result. Each
// topic, group and part comes from the state that read it last. A topic that only the older state
// has is added, as deleted unless the newer state may have missed it. Merge does not modify its
// arguments.
func Merge(newer, older *State) *State {
	s := *newer
	fromOlder := s.mergeTopics(newer, older)
	s.Groups = mergeGroups(newer.consumerGroups(), older.consumerGroups(), fromOlder)
	s.ShareGroups = mergeGroups(newer.shareGroups(), older.shareGroups(), fromOlder)
	s.ShareGroupsRead = newer.ShareGroupsRead || older.ShareGroupsRead
	s.Failures = slices.Clone(newer.Failures)
	for i, f := range s.Failures {
		if !older.Complete(f.Part).After(f.Complete) {
			continue
		}
		s.Failures[i].Complete = older.Complete(f.Part)
		switch f.Part {
		case PartACLs:
			s.ACLs = older.ACLs
		case PartQuotas:
			s.Quotas = older.Quotas
		}
	}
	s.Sort()
	return &s
}

// mergeTopics sets s.Topics. The result has an entry for each topic that the newer state lacks or
// has as deleted, which tells whether the older state saw the topic last.
func (s *State) mergeTopics(newer, older *State) (fromOlder map[string]bool) {
	s.Topics = slices.Clone(newer.Topics)
	index := map[string]int{}
	names := map[string]bool{}
	fromOlder = map[string]bool{}
	for i, t := range s.Topics {
		index[t.ID] = i
		if t.Deleted.IsZero() {
			names[t.Name] = true
		} else {
			fromOlder[t.ID] = false
		}
	}
	for _, old := range older.Topics {
		old.Read = cmp.Or(old.Read, older.Captured)
		i, known := index[old.ID]
		var deleted time.Time
		if known {
			t := s.Topics[i]
			upToDate := t.Effective != nil && !old.Read.After(cmp.Or(t.Read, newer.Captured))
			if old.Effective == nil || upToDate {
				continue
			}
			deleted = t.Deleted
			old.Partitions = max(old.Partitions, t.Partitions)
		} else {
			i = len(s.Topics)
			s.Topics = append(s.Topics, Topic{})
			fromOlder[old.ID] = true
			if !old.Deleted.IsZero() || names[old.Name] ||
				newer.Complete(PartTopics).Sub(older.Captured) > captureOverlap {
				deleted = newer.Captured
			}
		}
		if deleted.IsZero() {
			old.Deleted = time.Time{}
			old.ACLs = nil
		} else {
			old.ACLs = older.TopicACLs(&old)
			old.Deleted = cmp.Or(old.Deleted, deleted)
			fromOlder[old.ID] = true
		}
		s.Topics[i] = old
	}
	return fromOlder
}

// groupList has a state's groups of one type.
type groupList struct {
	groups   []Group
	captured time.Time
	complete time.Time // when they were last read completely
}

func (s *State) consumerGroups() groupList {
	return groupList{s.Groups, s.Captured, s.Complete(PartGroups)}
}

func (s *State) shareGroups() groupList {
	complete := slices.MinFunc([]time.Time{s.Complete(PartGroups), s.Complete(PartShareGroups)}, time.Time.Compare)
	return groupList{s.ShareGroups, s.Captured, complete}
}

// mergeGroups returns the groups of a merged state. fromOlder is the result of mergeTopics.
func mergeGroups(newer, older groupList, fromOlder map[string]bool) (merged []Group) {
	type partition struct {
		group, topic string
		number       int32
	}
	groups := map[string]Group{}
	offsets := map[partition]Offset{}
	for _, g := range newer.groups {
		groups[g.Name] = Group{Name: g.Name, Configs: g.Configs, Read: g.Read}
		for _, o := range g.Offsets {
			offsets[partition{g.Name, o.TopicID, o.Partition}] = o
		}
	}
	for _, old := range older.groups {
		read := cmp.Or(old.Read, older.captured)
		g, known := groups[old.Name]
		later := read.After(newer.complete)
		if known {
			later = read.After(cmp.Or(g.Read, newer.captured))
		}
		if later || !known {
			groups[old.Name] = Group{Name: old.Name, Configs: old.Configs, Read: read}
		}
		for _, o := range old.Offsets {
			key := partition{old.Name, o.TopicID, o.Partition}
			_, present := offsets[key]
			if sawLast, decided := fromOlder[o.TopicID]; sawLast || (later && (!decided || !present)) {
				offsets[key] = o
			}
		}
	}
	for key, o := range offsets {
		g := groups[key.group]
		g.Offsets = append(g.Offsets, o)
		groups[key.group] = g
	}
	for _, g := range groups {
		if len(g.Offsets) > 0 {
			merged = append(merged, g)
		}
	}
	return merged
}

// CompareTopics defines the order of [State.Topics].
func CompareTopics(a, b Topic) int {
	return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.ID, b.ID))
}

// CompareOffsets defines the order of [Group.Offsets].
func CompareOffsets(a, b Offset) int {
	return cmp.Or(strings.Compare(a.TopicID, b.TopicID), cmp.Compare(a.Partition, b.Partition))
}

// Sort sorts the topics, the groups and their offsets in place.
func (s *State) Sort() {
	slices.SortFunc(s.Topics, CompareTopics)
	for _, groups := range [][]Group{s.Groups, s.ShareGroups} {
		slices.SortFunc(groups, func(a, b Group) int { return strings.Compare(a.Name, b.Name) })
		for _, g := range groups {
			slices.SortFunc(g.Offsets, CompareOffsets)
		}
	}
}
