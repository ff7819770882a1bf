package catalog

import "slices"

// alignedWithReplicas removes the segments whose boundaries no current replica has, if the query is
// for a new replica. A replica that was moved away keeps its uploads during the delete grace period,
// and a new replica that was seeded from them would never share objects with the others.
//
// all is ascending. A segment is removed if no replica is known to have it, and it either overlaps a
// usable segment that a manifest names or only continues a removed one.
func (cb *chainBuilder) alignedWithReplicas(all []*Segment) []*Segment {
	if cb.q.Group == "" {
		return all
	}
	named := slices.DeleteFunc(slices.Clone(all), func(s *Segment) bool {
		return !s.named || !slices.ContainsFunc(s.Copies, cb.preferred)
	})
	kept := map[uint64]bool{} // whether a kept segment ends before the given offset
	return slices.DeleteFunc(all, func(s *Segment) bool {
		for len(named) > 0 && named[0].End < s.Start {
			named = named[1:]
		}
		continuesKept, continues := kept[s.Start]
		overlaps := len(named) > 0 && named[0].Start <= s.End
		remove := !s.named && (overlaps || continues && !continuesKept) && !cb.referencedSinceManifest(s)
		kept[s.End+1] = kept[s.End+1] || !remove
		return remove
	})
}

// referencedSinceManifest reports whether a volume has taken a reference on a segment that its
// manifests are too old to name.
func (cb *chainBuilder) referencedSinceManifest(s *Segment) bool {
	recent := func(one ref) bool {
		if one.volume == nil || one.shift != 0 || !cb.mayUse(one.volume) {
			return false
		}
		described := one.volume.manifestStamp
		if i := slices.IndexFunc(cb.replicas, func(r *replica) bool { return r.volume == one.volume }); i >= 0 {
			described = stamp{stored: one.volume.manifests[cb.replicas[i].inc].Modified}
		}
		return one.volume.later(one.stored, described)
	}
	return slices.ContainsFunc(s.Copies, func(c *Copy) bool { return slices.ContainsFunc(c.refs, recent) })
}
