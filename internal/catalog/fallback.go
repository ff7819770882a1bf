package catalog

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/tail"
)

// The replication of a bucket delivers objects late and in any order, so a copy can lack a merged pack,
// a segment or the cleaner's output that its indexes and manifests name. It still has what those have
// replaced. If a log ends early, the catalog builds it once more, with the replaced pieces and with the
// earlier versions of a compacted log.

// intact returns the offset up to which the log has all records.
func (l *Log) intact() uint64 {
	if stop := firstStop(l.findings); stop != nil {
		return min(stop.From, l.End())
	}
	return l.End()
}

// mayImprove reports whether a second build may give a better log.
func (src *sources) mayImprove(l *Log) bool {
	// The log after a deletion cannot rely on replaced objects, because a running volume soon deletes them.
	if q := src.q; !q.tails || q.fallback || q.leftovers != nil {
		return false
	}
	end := l.intact()
	beyond := func(p tail.Piece) bool { return p.Next > end }
	hasReplaced := slices.ContainsFunc(src.replacedTails(), func(t *tailReplica) bool {
		return slices.ContainsFunc(t.Pieces, beyond)
	})

	// If the longest version of a compacted log is broken, the first build may have taken another
	// replica's, which ends early without a gap.
	endsEarly := slices.ContainsFunc(src.tails, func(t *tailReplica) bool { return t.Uploaded > end })
	brokenVersion := l.Compacted && (firstStop(l.findings) != nil || endsEarly)

	return end < cmp.Or(src.q.end, Unbounded) && (hasReplaced || brokenVersion)
}

// fallBack builds a log again, and returns the better one.
func (c *Catalog) fallBack(ctx context.Context, first *Reader) (*Reader, error) {
	q := first.q
	q.fallback = true
	if first.Compacted { // an earlier version has other boundaries
		q.seek = Seek{}
	}
	second, err := c.OpenLog(ctx, q)
	if err != nil {
		return nil, err
	}
	better := second.intact() > first.intact() || (second.kafka.version.whole && !first.hasSegmentsOf(second.Log))
	readsBeyond := q.keepHoles || (q.readFrom > 0 && q.readFrom >= second.intact())
	if !better || (readsBeyond && second.lacksRecordsOf(first.Log)) {
		return first, nil
	}
	second.q = first.q
	second.findings = second.findingsAfterFallback(first.Log)
	return second, nil
}

// lacksRecordsOf reports whether the log ends before another, or has a gap in one of its segments.
func (l *Log) lacksRecordsOf(other *Log) bool {
	inSegment := func(f Finding) bool {
		return slices.ContainsFunc(other.Segments, func(s *Segment) bool { return s.overlaps(hole{f.From, f.To}) })
	}
	return l.End() < other.End() || slices.ContainsFunc(Losses(l.findings), inSegment)
}

// findingsAfterFallback returns the log's findings, and how it differs from the first log that was built.
func (l *Log) findingsAfterFallback(first *Log) []Finding {
	all := findings{partition: l.Name, found: l.Findings()}
	const why = "because objects that have replaced them are missing or damaged"
	switch stop := firstStop(first.findings); {
	case l.kafka.version.earlier:
		all.add(BadObject, l.Start, l.Next-1, "offsets %d to %d come from a less compacted version of the log, %s", l.Start, l.Next-1, why)
	case stop != nil && stop.Kind == Gap && stop.From < l.intact():
		last := min(stop.To, l.intact()-1)
		all.add(BadObject, stop.From, last, "offsets %d to %d come from earlier objects, %s", stop.From, last, why)
	}
	if end := min(first.End(), cmp.Or(l.Limit, Unbounded)); l.End() < end && firstStop(l.findings) == nil {
		all.add(Gap, l.End(), end-1, "offsets %d to %d are missing: they are only in a version of the log that has a gap", l.End(), end-1)
	}
	return all.sorted()
}

// fallbackGeneration returns the whole generation that reaches furthest, and a current one if possible.
func (cb *chainBuilder) fallbackGeneration(all []*generation) *generation {
	parts := cb.findParts(0)
	current := func(g *generation) bool { return slices.Contains(cb.replicas, g.by) }
	g := slices.MinFunc(cb.wholeGenerations(all, parts), func(a, b *generation) int {
		return cmp.Or(
			cmp.Compare(b.reach(parts), a.reach(parts)),
			rank(current(a), current(b)),
			cb.compareGenerations(a, b),
		)
	})
	cb.version.earlier = !current(g) && len(g.segments) > 0
	cb.downloadKept(g.segments...)
	return g
}

// hasSegmentsOf reports whether two logs have the same segments before the log's first gap.
func (l *Log) hasSegmentsOf(other *Log) bool {
	end := l.intact()
	before := func(of *Log) []*Segment {
		outside := func(s *Segment) bool { return s.Start >= end || s.End < l.Start }
		return slices.DeleteFunc(slices.Clone(of.Segments), outside)
	}
	same := func(a, b *Segment) bool { return a.Start == b.Start && a.Size == b.Size }
	return slices.EqualFunc(before(l), before(other), same)
}

// wholeGenerations returns the generations that have a value for each key, or all if there is none.
//
// The cleaner removes a record in favor of a later one, so a generation that ends before the cleaner's
// position lacks keys, however old they are. A shorter generation is better, provided that it reaches
// the recent pieces.
func (cb *chainBuilder) wholeGenerations(all []*generation, parts []*part) []*generation {
	recent := cb.firstRecentPiece()
	whole := slices.DeleteFunc(slices.Clone(all), func(g *generation) bool {
		return g.reach(parts) < max(cb.cleanedToOf(g), recent, cb.Start+1)
	})
	if len(whole) == 0 {
		return all
	}
	cb.version.whole = true
	return whole
}

// firstRecentPiece returns the lowest offset of a piece in the newest indexes, or [Unbounded].
func (src *sources) firstRecentPiece() uint64 {
	var newest time.Time
	for _, t := range src.tails {
		newest = latest(newest, t.view.at.date())
	}
	first := Unbounded
	for _, t := range slices.Concat(src.tails, src.removedTails) {
		if newest.Sub(t.view.at.date()) > 2*tail.ReplicationLag {
			continue
		}
		for _, p := range t.Pieces {
			first = min(first, p.From)
		}
	}
	return first
}

// downloadKept makes a restore download the private uploads in its volume's history, because the
// history deletes them when its period is over.
func (cb *chainBuilder) downloadKept(segments ...*Segment) {
	for _, s := range segments {
		for _, c := range s.Copies {
			if cb.ownKept[c.id] && !c.Marker.Shared() {
				c.own = false
				c.Owner = cb.q.volume
			}
		}
	}
}
