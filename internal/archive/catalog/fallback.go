package catalog

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/format/tail"
)

// The replication of a bucket delivers objects late and in any order, so a copy can lack a merged pack,
// a segment or the cleaner's output that its indexes and manifests name. It still has what those have
// replaced. If a log ends early, the catalog builds it once more, with the replaced pieces and with the
// earlier versions of a compacted log.

// usesVersions reports whether the query reads what the log cleaner has replaced.
func (q Query) usesVersions() bool { return q.IncludeRemoved || q.fallback }

// firstStop returns the first finding at which a reader stops, or nil.
func (l *Log) firstStop() *Finding {
	for _, f := range l.Findings() {
		if f.Kind.Severity() == Loss || f.Kind == Pending {
			return &f
		}
	}
	return nil
}

// intact returns the offset up to which the log has all records.
func (l *Log) intact() uint64 {
	if stop := l.firstStop(); stop != nil {
		return min(stop.From, l.End())
	}
	return l.End()
}

// mayFallBack reports whether a second build may give a better log.
func (inv *inventory) mayFallBack() bool {
	if q := inv.q; !q.Tails || q.fallback || q.onlyLasting {
		return false
	}
	end := inv.intact()
	beyond := func(p tail.Piece) bool { return p.Next > end }
	hasReplaced := slices.ContainsFunc(inv.replacedTails(), func(t *tailReplica) bool { return slices.ContainsFunc(t.Pieces, beyond) })
	brokenVersion := inv.Compacted && inv.firstStop() != nil
	return end < cmp.Or(inv.Limit, Unbounded) && (hasReplaced || brokenVersion)
}

// replacedTails returns the replaced pieces of the tails and of the wanted history.
func (inv *inventory) replacedTails() (all []*tailReplica) {
	for _, t := range slices.Concat(inv.tails, inv.removedTails) {
		all = append(all, &tailReplica{Partition: &tail.Partition{Pieces: t.Replaced}, backup: t.backup, view: t.view, epochs: t.epochs})
	}
	return all
}

// fallBack builds a log again, and returns the better one.
func (c *Catalog) fallBack(ctx context.Context, first *Log) (*Log, error) {
	q := first.q
	q.fallback = true
	if first.Compacted { // an earlier version has other boundaries
		q.Seek = Seek{}
	}
	second, err := c.Log(ctx, q)
	if err != nil {
		return nil, err
	}
	better := second.intact() > first.intact() || (second.wholeVersion && !first.hasSegmentsOf(second))
	losesLater := q.KeepHoles && second.End() < first.End()
	if !better || losesLater {
		return first, nil
	}
	second.q = first.q
	if stop := first.firstStop(); stop != nil && stop.Kind == Gap && stop.From < second.intact() {
		last := min(stop.To, second.intact()-1)
		second.add(BadObject, stop.From, last, "offsets %d to %d come from earlier objects, because those that have replaced them are missing or damaged", stop.From, last)
	}
	return second, nil
}

// hasSegmentsOf reports whether two logs have the same segments before the log's first gap.
func (l *Log) hasSegmentsOf(other *Log) bool {
	end := l.intact()
	before := func(of *Log) []*Segment {
		return slices.DeleteFunc(slices.Clone(of.Segments), func(s *Segment) bool { return s.Start >= end || s.End < l.Start })
	}
	return slices.EqualFunc(before(l), before(other), func(a, b *Segment) bool { return a.Start == b.Start && a.Size == b.Size })
}

// wholeGenerations returns the generations that have a value for each key, or all if there is none.
//
// The cleaner removes a record in favor of a later one, so a generation that ends before the cleaner's
// position lacks keys, however old they are. A shorter generation is better, provided that it reaches
// the recent pieces.
func (cb *chainBuilder) wholeGenerations(all []*generation) []*generation {
	parts := cb.allParts()
	recent := cb.firstRecentPiece()
	whole := slices.DeleteFunc(slices.Clone(all), func(g *generation) bool {
		return g.reach(parts) < max(cb.cleanedTo(g), recent, cb.Start+1)
	})
	if len(whole) == 0 {
		return all
	}
	cb.wholeVersion = true
	return whole
}

// firstRecentPiece returns the lowest offset of a piece in the newest indexes, or [Unbounded].
func (inv *inventory) firstRecentPiece() uint64 {
	var newest time.Time
	for _, t := range inv.tails {
		if t.view.Written.After(newest) {
			newest = t.view.Written
		}
	}
	first := Unbounded
	for _, t := range slices.Concat(inv.tails, inv.removedTails) {
		if newest.Sub(t.view.Written) > 2*tail.ReplicationLag {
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
func (cb *chainBuilder) downloadKept(g *generation) {
	for _, s := range g.segments {
		for _, c := range s.Copies {
			if cb.ownKept[c.id] && !c.Marker.Shared() {
				c.own = false
				c.Owner = cb.q.Volume
			}
		}
	}
}
