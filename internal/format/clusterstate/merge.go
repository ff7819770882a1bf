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
	s.mergeGroups(newer, older, fromOlder)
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

// mergeGroups sets s.Groups. fromOlder is the result of mergeTopics.
func (s *State) mergeGroups(newer, older *State, fromOlder map[string]bool) {
	type partition struct {
		group, topic string
		number       int32
	}
	groups := map[string]Group{}
	offsets := map[partition]Offset{}
	for _, g := range newer.Groups {
		groups[g.Name] = Group{Name: g.Name, Read: g.Read}
		for _, o := range g.Offsets {
			offsets[partition{g.Name, o.TopicID, o.Partition}] = o
		}
	}
	for _, old := range older.Groups {
		read := cmp.Or(old.Read, older.Captured)
		g, known := groups[old.Name]
		later := read.After(newer.Complete(PartGroups))
		if known {
			later = read.After(cmp.Or(g.Read, newer.Captured))
		}
		if later || !known {
			groups[old.Name] = Group{Name: old.Name, Read: read}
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
	s.Groups = nil
	for _, g := range groups {
		if len(g.Offsets) > 0 {
			s.Groups = append(s.Groups, g)
		}
	}
}

// CompareTopics defines the order of [State.Topics].
func CompareTopics(a, b Topic) int {
	return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.ID, b.ID))
}

// Sort sorts the topics, the groups and their offsets in place.
func (s *State) Sort() {
	slices.SortFunc(s.Topics, CompareTopics)
	slices.SortFunc(s.Groups, func(a, b Group) int { return strings.Compare(a.Name, b.Name) })
	for _, g := range s.Groups {
		slices.SortFunc(g.Offsets, func(a, b Offset) int {
			return cmp.Or(strings.Compare(a.TopicID, b.TopicID), cmp.Compare(a.Partition, b.Partition))
		})
	}
}
