package clusterstate

import "slices"

// After a disaster, an operator may format the new cluster with the id of the lost one. The two are
// then incarnations of one cluster id. Their states are never merged, because the lost cluster's
// topics would count as deleted, and its ACLs and quotas would be dropped.

// Replaces reports whether s is the state of a later incarnation of the cluster than older. That is
// the case if the two have no topic in common, and a deletion of all topics does not explain it.
func (s *State) Replaces(older *State) bool {
	sameOffsetsTopic := older.OffsetsTopic != "" && older.OffsetsTopic == s.OffsetsTopic
	sameDirectory := older.OffsetsTopic == "" && older.Directory == s.Directory
	if sameOffsetsTopic || sameDirectory {
		return false
	}
	ids := make(map[string]bool, len(s.Topics))
	for _, t := range s.Topics {
		ids[t.ID] = true
	}
	return len(older.Topics) > 0 && !slices.ContainsFunc(older.Topics, func(t Topic) bool { return ids[t.ID] })
}

// Incarnations returns s and the earlier states with its cluster id, newest first. It returns nil if
// s is nil.
func (s *State) Incarnations() []*State {
	if s == nil {
		return nil
	}
	return slices.DeleteFunc(append([]*State{s}, s.Earlier...), func(one *State) bool {
		return one.Cluster != s.Cluster
	})
}

// mergeAll merges the states of each incarnation of a cluster, and returns the newest result with
// the others in Earlier. It sorts and modifies the states, of which there must be at least one.
func mergeAll(states []*State) *State {
	slices.SortStableFunc(states, func(a, b *State) int { return b.Captured.Compare(a.Captured) })
	var merged []*State
	for _, s := range states {
		s.Earlier = nil
		if i := slices.IndexFunc(merged, func(newer *State) bool { return !newer.Replaces(s) }); i >= 0 {
			merged[i] = Merge(merged[i], s)
		} else {
			merged = append(merged, s)
		}
	}
	merged[0].Earlier = append(merged[0].Earlier, merged[1:]...)
	return merged[0]
}
