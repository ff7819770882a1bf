package catalog

import "slices"

// alignedWithReplicas removes the segments whose boundaries no current replica has, if the query is
// for a new replica. A replica that was moved away keeps its uploads during the delete grace period,
// and a new replica that was seeded from them would never share objects with the others.
//
// all is ascending. A segment is removed if no manifest names it, and it either overlaps a usable
// segment that a manifest names or only continues a removed one.
func (m *merge) alignedWithReplicas(all []*Segment) []*Segment {
	if m.q.Group == "" {
		return all
	}
	named := slices.DeleteFunc(slices.Clone(all), func(s *Segment) bool {
		return !s.named || !slices.ContainsFunc(s.Copies, m.preferred)
	})
	kept := map[uint64]bool{} // whether a kept segment ends before the given offset
	return slices.DeleteFunc(all, func(s *Segment) bool {
		for len(named) > 0 && named[0].End < s.Start {
			named = named[1:]
		}
		continuesKept, continues := kept[s.Start]
		overlaps := len(named) > 0 && named[0].Start <= s.End
		remove := !s.named && (overlaps || continues && !continuesKept)
		kept[s.End+1] = kept[s.End+1] || !remove
		return remove
	})
}
