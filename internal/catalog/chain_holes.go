package catalog

import (
	"cmp"
	"slices"
)

// lastStranded returns the last segment beyond the chain whose records were once in the store but
// are not in any running replica's private objects. Such a segment is lost, or no chain leads to
// it.
func (cb *chainBuilder) lastStranded(all []*Segment) (last *Segment) {
	var covered uint64
	if chain, holes := cb.longest(all, func(*Copy) bool { return cb.q.group == "" }); len(holes) == 0 {
		covered = cb.end(chain)
	}
	for _, s := range all {
		private := cb.q.group != "" && len(s.Copies) > 0 && !slices.ContainsFunc(s.Copies, cb.preferred)
		cb.seeding.Private = cb.seeding.Private || private
		if s.End >= max(cb.Next, covered) && !private && (last == nil || s.End > last.End) {
			last = s
		}
	}
	return last
}

const whyUnaligned = "they are only in a segment whose base offset does not follow the end of another segment"

// reportUnreached reports the preferred segments beyond the chain. Only a chain through a running
// replica's private objects, with other boundaries, would lead to their offsets.
func (cb *chainBuilder) reportUnreached(all []*Segment) {
	next := cb.Next
	for _, s := range all {
		if slices.ContainsFunc(s.Copies, cb.preferred) {
			next = max(next, s.End+1)
		}
	}
	if next > cb.Next {
		cb.addPending(hole{cb.Next, next - 1}, "the store has", whyUnaligned)
	}
}

// addPending reports that the log ends at a hole. A recent heartbeat does not show that a replica is
// still running: the cluster may have been lost since, or the store may be a copy.
func (cb *chainBuilder) addPending(h hole, evidence, why string) {
	cb.add(Pending, h.from, Unbounded, "the log ends before offset %d although %s later records; a replica has a recent heartbeat, "+
		"but has the rest only if it has survived. Offsets %d to %d cannot be used: %s", h.from, evidence, h.from, h.to, why)
}

// reportHole adds the finding for a hole. It returns false if the log now ends before the hole.
func (cb *chainBuilder) reportHole(h hole, all []*Segment) bool {
	why := cb.whyMissing(h, "no replica has uploaded them, or the upload is lost together with its manifest")
	lost := false
	for _, s := range all {
		switch {
		case !s.overlaps(h):
		case len(s.Copies) == 0:
			why = cmp.Or(s.lost, "a manifest names a segment whose object is missing")
			lost = true
			cb.missing = append(cb.missing, s)
		case !lost && cb.q.group != "" && !cb.preferred(s.Copies[0]):
			why = "they are only in one volume's private objects"
		case !lost && cb.Compacted:
			why = "they are only in compacted segments that no usable manifest leads to"
		case !lost:
			why = whyUnaligned
		}
	}
	if !lost && cb.replicaSupplies(h) {
		cb.addPending(h, "the store has", why)
		cb.endBefore(h.from)
		return false
	}
	cb.add(Gap, h.from, h.to, "offsets %d to %d are missing: %s", h.from, h.to, why)
	return true
}
