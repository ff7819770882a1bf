package catalog

import (
	"slices"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// Seek is where a reader of a Kafka log begins. The log may then lack earlier segments, and its Start
// may be above the log start offset, though never above the first wanted record. The objects of those
// segments are not listed, and their gaps are not reported.
type Seek struct {
	Offset uint64
	Time   int64 // in microseconds; it counts only if Offset is zero
	// TrustManifests also saves the listing of most later segments of a long log; see [Reader.Unlisted].
	TrustManifests bool
}

// minUnlisted is the number of segments from which a listing needs more than one request.
const minUnlisted = objstore.PageSize / 3

// wants reports whether a segment may have a record at or after the position.
func (s Seek) wants(rec marker.Marker) bool {
	if s.Offset > 0 {
		return rec.End >= s.Offset
	}
	return rec.MaxTimestamp >= s.Time || rec.Flags&marker.FlagBlockChecksums != 0
}

// seekPlan says which uploads a query need not list. The zero value lists all.
type seekPlan struct {
	start     uint64 // the log begins here at the earliest
	listFrom  uint64 // uploads with a lower base offset are not listed
	trustFrom uint64 // from here to listFrom, the manifests replace the listing if unlisted is set
	unlisted  bool
}

// planSeek is the stage that decides which segments to leave out: those that precede the position
// according to the manifests of all replicas.
func planSeek(set *replicaSet) (plan seekPlan) {
	isCompacted := set.listedAsCompacted()
	if set.q.following && !isCompacted {
		plan.trustManifests(set.replicas)
	}
	seek := set.q.seek
	fromStart := seek.Offset == 0 && seek.Time == 0
	if fromStart || len(set.replicas) == 0 {
		return plan
	}

	plan.start = Unbounded
	for _, r := range set.replicas {
		var last, next uint64
		for i, rec := range r.markers() {
			if i == 0 {
				next = firstBaseOffset(r.manifest)
			}
			// Offsets that the manifest skips may be a gap with any timestamps.
			mayFollowGap := seek.Offset == 0 && !isCompacted && rec.Start != next
			if rec.Start >= r.manifest.Next || seek.wants(rec) || mayFollowGap {
				break
			}
			last, next = rec.Start, rec.End+1
		}
		plan.start = min(plan.start, last)
	}

	plan.listFrom = plan.start
	for _, r := range set.replicas { // replicas may roll at different offsets
		if i := slices.IndexFunc(r.markers(), func(rec marker.Marker) bool { return rec.End >= plan.start }); i >= 0 {
			plan.listFrom = min(plan.listFrom, r.markers()[i].Start)
		}
	}

	if plan.start > 0 && seek.TrustManifests && set.q.volume == nil && !isCompacted {
		plan.trustManifests(set.replicas)
	}
	return plan
}

// trustManifests moves the start of the listing to the last segment of the manifest that ends first,
// but not beyond offsets that a manifest skips, or a segment that needs a listing to be read.
func (plan *seekPlan) trustManifests(replicas []*replica) {
	end := Unbounded
	most := 0
	for _, r := range replicas {
		var last, next uint64
		n := 0
		for _, rec := range r.markers() {
			if rec.Start < plan.listFrom {
				continue
			} else if n > 0 && rec.Start != next {
				break
			}
			last = rec.Start
			next = rec.End + 1
			n++
			flags := rec.Flags & (marker.FlagSidecar | marker.FlagBlockChecksums)
			if rec.Start >= r.manifest.Next || flags != marker.FlagSidecar {
				break
			}
		}
		end = min(end, last)
		most = max(most, n)
	}
	if most > minUnlisted && end > plan.listFrom {
		plan.unlisted = true
		plan.trustFrom = plan.listFrom
		plan.listFrom = end
	}
}

// FirstMissing returns the lowest offset, at or after from, of a gap that may have had a timestamp at or after a
// time in microseconds, or [Unbounded]. Timestamps can be in any order, so the records around a gap show nothing.
// Only what a manifest or a tail index has recorded of the lost objects counts.
func (l *Log) FirstMissing(from uint64, micros int64) uint64 {
	known := slices.Clone(l.parts)
	for _, s := range l.missing {
		known = append(known, segmentPart(s))
	}

	var older []*part
	for _, p := range known {
		if p.maxTimestamp > 0 && p.maxTimestamp < micros {
			older = append(older, &part{span: p.span}) // without the reason why it is unusable
		}
	}
	slices.SortFunc(older, compareParts)

	for _, f := range l.findings {
		first := max(from, f.From)
		if f.Kind == Gap && reach(older, first) <= f.To {
			return first
		}
	}
	return Unbounded
}

// SeekTail returns the offset, at or after from, below which the tail has no timestamp at or after
// a time in microseconds. It stops at a gap.
func (c *Chain) SeekTail(from uint64, micros int64) uint64 {
	for {
		p := best(c.parts, from)
		if p == nil || p.maxTimestamp >= micros || from >= c.End() {
			return from
		}
		from = p.next
	}
}
