package catalog

import (
	"cmp"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
)

// This file builds the part of a log that Kafka has removed; see history.go.

// lowerStart moves the start to the oldest record in the history, for a query with IncludeRemoved.
// Records whose period is over count only if they connect, because a dead volume never deletes them.
func (cb *chainBuilder) lowerStart() {
	if !cb.q.includeRemoved || cb.q.keepStart {
		return
	}
	parts := cb.findParts(0)
	for _, s := range cb.segments {
		if len(s.Copies) > 0 && cb.lineage.MayHave(s.epoch, s.End) {
			parts = append(parts, segmentPart(s))
		}
	}
	slices.SortFunc(parts, compareParts)
	// The backup ends below the log start offset if DeleteRecords has overtaken it.
	end := cmp.Or(cb.start.watermark, Unbounded)
	unreported := cb.firstUnreported()
	for _, p := range slices.Backward(parts) {
		kept := cb.keptSegments[p.from] || cb.keptPieces[p.from] || p.next > unreported
		connects := p.next >= min(cb.Start, end) && !cb.q.onlyKept
		if p.lost == "" && p.from < cb.Start && (kept || connects) {
			cb.Start = p.from
		}
	}
	cb.reportDisconnected(parts)
}

// reportDisconnected reports the stored records that lowerStart has left out. Their period is usually
// over, but a volume may also have died before it could add them to its history. parts is ascending.
func (cb *chainBuilder) reportDisconnected(parts []*part) {
	i := slices.IndexFunc(parts, func(p *part) bool { return p.lost == "" })
	if i < 0 || parts[i].from >= cb.Start || cb.Compacted {
		return
	}
	cb.add(UnknownStart, parts[i].from, Unbounded, "the log begins at offset %d. The store has earlier records, from offset %d, but they end "+
		"before a gap, and no backup.history keeps them; `attach --at` an earlier time may reach them", cb.Start, parts[i].from)
}

// reportDelay is the time in which the running replicas report a removal after the first one has.
const reportDelay = time.Minute

// firstUnreported returns the lowest offset that Kafka has removed so recently that a running volume
// has yet to add it to its history, or [Unbounded].
func (src *sources) firstUnreported() uint64 {
	first := Unbounded
	reports := src.reports()
	for _, t := range src.tails {
		if !t.backup.volume.Running || t.backup.earlier || !t.Removed.IsZero() {
			continue
		}
		var age time.Duration // of the first report that the replica's first records are removed
		removed := false
		for _, one := range reports {
			if one.start > t.Start {
				removed = true
				age = max(age, src.c.opt.Now.Sub(one.since()))
			}
		}
		if removed && age <= reportDelay {
			first = min(first, t.Start)
		}
	}
	return first
}

// reportUnlinked reports, for a query with IncludeRemoved, the records before a leader epoch whose
// beginning is unknown; see [lineage.unlinkedEpoch]. They are a loss if Kafka has removed them, and
// the store shows that the epoch has replaced records. An unknown part of them was then truncated too.
func (cb *chainBuilder) reportUnlinked() {
	for i, e := range cb.lineage.Epochs {
		outside := e.Start <= cb.Start || e.Start >= cmp.Or(cb.q.end, Unbounded)
		switch {
		case !cb.q.includeRemoved || i == 0 || outside || cb.lineage.isLinked(e):
		case e.Start <= cb.start.removedBelow && cb.hasReplacedRecords(e):
			cb.unlinked = append(cb.unlinked, e.Start)
			cb.add(Gap, cb.Start, e.Start-1, "offsets %d to %d cannot be used, because an unclean election may have truncated them: %s", cb.Start, e.Start-1, whyUnlinked(e))
		case e.Start < cb.End():
			cb.add(UnknownStart, cb.Start, e.Start-1, "after an unclean election, some of the offsets %d to %d may be truncated records: %s", cb.Start, e.Start-1, whyUnlinked(e))
		}
	}
}

// hasReplacedRecords reports whether the store has a record of an earlier epoch among an epoch's offsets.
func (cb *chainBuilder) hasReplacedRecords(e kafka.Epoch) bool {
	replaced := func(epoch int32, last uint64) bool {
		return epoch != kafka.NoEpoch && epoch < e.Epoch && last >= e.Start
	}
	for _, s := range cb.segments {
		if replaced(s.epoch, s.End) {
			return true
		}
	}
	return slices.ContainsFunc(slices.Concat(cb.tails, cb.removedTails), func(t *tailReplica) bool {
		return slices.ContainsFunc(t.Pieces, func(p tail.Piece) bool { return replaced(p.Epoch, p.Next-1) })
	})
}

// leastCleaned returns the generation from which the log cleaner has removed the least, among those
// that reach the query's end, or otherwise furthest.
func (cb *chainBuilder) leastCleaned(generations []*generation) *generation {
	parts := cb.findParts(0)
	limit := cmp.Or(cb.q.end, Unbounded)
	return slices.MinFunc(generations, func(a, b *generation) int {
		return cmp.Or(
			cmp.Compare(min(b.reach(parts), limit), min(a.reach(parts), limit)),
			cmp.Compare(cb.cleanedToOf(a), cb.cleanedToOf(b)),
			cb.compareGenerations(a, b),
		)
	})
}

// cleanedToOf returns [KafkaLog.CleanedTo] for a generation.
func (cb *chainBuilder) cleanedToOf(g *generation) uint64 {
	var sparseEnd uint64
	next := cb.Start
	for _, s := range g.segments {
		if s.Start > next {
			sparseEnd = s.Start
		}
		next = s.End + 1
		if value := s.compacted.Load(); value != nil && *value == bucket.CompactedSparse {
			sparseEnd = next
		}
	}
	if g.next > next {
		sparseEnd = g.next
	}
	switch {
	case sparseEnd == 0 || g.by == nil:
		return sparseEnd
	case g.cleaning.idle && sparseEnd <= g.cleaning.below:
		return g.cleaning.below
	}
	return g.by.manifest.Next // a manifest has all segments that were sealed at the last swap
}

// replicaSupplies reports whether a running replica still has the offsets of a hole.
func (cb *chainBuilder) replicaSupplies(h hole) bool {
	return len(cb.running) > 0 && h.from >= cb.start.removedBelow
}

const whyRemoved = "Kafka removed them before the backup had them, or their backup.history is over"

// whyMissing returns the reason for a hole of which the store has no trace.
func (cb *chainBuilder) whyMissing(h hole, otherwise string) string {
	switch {
	case h.to >= cb.start.removedBelow:
		return otherwise
	case cb.start.remoteStart != nil && h.from >= *cb.start.remoteStart:
		return "they are only in " + remoteStorageName
	}
	return whyRemoved
}

// finishRemoved reports the removed offsets that follow the last stored record, and applies the
// query's end.
func (cb *chainBuilder) finishRemoved() {
	end := max(cb.Start, cb.End())
	reported := func(f Finding) bool { return f.Kind == Gap && f.To >= end }
	if end < cb.start.removedBelow && !slices.ContainsFunc(cb.found, reported) {
		h := hole{end, cb.start.removedBelow - 1}
		cb.add(Gap, h.from, h.to, "offsets %d to %d are missing: %s", h.from, h.to, cb.whyMissing(h, whyRemoved))
	}
	cb.reportOtherVersions()
	if cb.q.end > 0 {
		cb.found = slices.DeleteFunc(cb.found, func(f Finding) bool { return f.From >= cb.q.end })
		cb.endTailBefore(cb.q.end)
	}
}

// reportOtherVersions reports the offsets after the end of a compacted log that are only in versions
// which begin later.
func (cb *chainBuilder) reportOtherVersions() {
	end := max(cb.Start, cb.End())
	reported := func(f Finding) bool { return (f.Kind == Gap || f.Kind == Pending) && f.To >= end }
	if end < cb.versionsEnd && !slices.ContainsFunc(cb.found, reported) {
		cb.add(Gap, end, cb.versionsEnd-1, "offsets %d to %d are missing: they are only in versions of the compacted log that lack earlier offsets", end, cb.versionsEnd-1)
	}
}
