package catalog

import "slices"

// alignedWithReplicas removes the segments whose boundaries no current replica has, if the query is
// for a new replica. A replica that was moved away keeps its uploads during the delete grace period,
// and a new replica that was seeded from them would never share objects with the others.
//
// all is ascending. A segment is removed if no replica is known to have it, and it either overlaps a
// usable segment that a manifest names or only continues a removed one.
func (cb *chainBuilder) alignedWithReplicas(all []*Segment) []*Segment {
	if cb.q.group == "" {
		return all
	}
	if aligned := cb.alignedWithLeader(all); aligned != nil {
		all = aligned
		indexed := func(c *Copy) bool { return cb.preferred(c) && len(c.sidecars) > 0 }
		lacksIndexes := func(s *Segment) bool { return s.named && !slices.ContainsFunc(s.Copies, indexed) }
		cb.seeding.FollowsLeader = !slices.ContainsFunc(all, lacksIndexes)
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
		continuesRemoved := continues && !continuesKept
		remove := !s.named && (overlaps || continuesRemoved) && !cb.referencedSinceManifest(s, cb.mayUse)
		kept[s.End+1] = kept[s.End+1] || !remove
		return remove
	})
}

// alignedWithLeader returns the segments of the leader's manifest, and those that continue them. A
// follower that begins with other boundaries than the leader's never shares an object with it. The
// result is nil unless the leader's segments are usable from the log start on.
//
// A follower may upload before the leader does. If the leader has uploaded 0-9 and 10-19, the
// follower's 20-26 continues them after 0-9 and 10-19, but not after 0-14 and 15-19.
func (cb *chainBuilder) alignedWithLeader(all []*Segment) (aligned []*Segment) {
	i := slices.IndexFunc(cb.replicas, func(r *replica) bool {
		return r.volume.Node == cb.q.leader && r.volume.Running && r.serves() && !r.future && r.manifest != nil
	})
	if i < 0 || cb.q.leader == "" {
		return nil
	}
	m := cb.replicas[i].manifest
	if firstBaseOffset(m) > cb.Start || m.Next <= cb.Start {
		return nil
	}

	wanted, listed := map[span]bool{}, map[span]bool{}
	for _, rec := range m.Records {
		listed[span{rec.Start, rec.End + 1}] = true
		if rec.End >= cb.Start && rec.Start < m.Next {
			wanted[span{rec.Start, rec.End + 1}] = true
		}
	}

	diverged := anyOverlap(all)
	isLeader := func(v *Volume) bool { return v == cb.replicas[i].volume }
	reached := map[uint64]bool{m.Next: true}
	for _, s := range all {
		offsets := span{s.Start, s.End + 1}
		trusted := !diverged || listed[offsets] || cb.referencedSinceManifest(s, isLeader)
		switch {
		case wanted[offsets] && slices.ContainsFunc(s.Copies, cb.preferred):
			delete(wanted, offsets)
		case reached[s.Start] && trusted:
			reached[s.End+1] = true
		default:
			continue
		}
		aligned = append(aligned, s)
	}
	if len(wanted) > 0 {
		return nil
	}
	return aligned
}

// anyOverlap reports whether two of the ascending segments have an offset in common.
func anyOverlap(all []*Segment) bool {
	for i := 1; i < len(all); i++ {
		if all[i].Start <= all[i-1].End {
			return true
		}
	}
	return false
}

// referencedSinceManifest reports whether a selected volume has taken a reference on a segment that
// its manifests are too old to name.
func (cb *chainBuilder) referencedSinceManifest(s *Segment, selected func(*Volume) bool) bool {
	recent := func(one ref) bool {
		if one.volume == nil || one.shift != 0 || !selected(one.volume) {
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
