package catalog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket/tail"
)

// Tail describes the whole batches in the backup that continue a log after its last segment, or
// from its log start offset if it has no segments. They are contiguous unless a Gap says otherwise.
type Tail struct {
	// From is the first offset, which is [Chain.Next] unless there is a gap. The first batch begins
	// before it if the log starts inside that batch, and may begin after it in a compacted log.
	From uint64
	// Next is the offset after the tail. In a compacted log the last batch may end before it.
	Next uint64
	// Size is an upper bound of the size of the batches, in bytes.
	Size int64
	// MaxTimestamp is an upper bound of their timestamps, in milliseconds.
	MaxTimestamp int64
	// Boundaries are the ascending offsets after From at which a replica is known to begin a segment,
	// or at which the tail continues after a gap.
	Boundaries []uint64

	spans []span
}

// span is a range of offsets, from the first one to before next.
type span struct{ from, next uint64 }

// part is an object from which batches of a tail can be read: a piece, or a sealed segment that the
// chain cannot use because it follows a piece or overlaps the chain.
type part struct {
	span                     // the offsets that are on the lineage
	size, maxTimestamp int64 // in bytes and microseconds

	segment *Segment // nil for a piece

	piece tail.Piece
	of    *tailReplica
	lost  string // why the piece is unusable
}

func (s span) overlaps(h hole) bool { return s.from <= h.to && s.next > h.from }

// decideTail continues the chain with the backup. It revises the findings about the offsets after
// the chain, which were made without the backup.
func (cb *chainBuilder) decideTail() {
	hasBackup := len(cb.tails)+len(cb.removedTails) > 0
	mayOmitSegments := cb.q.volume != nil && len(cb.running) > 0 // see [chainBuilder.preferred]
	if !cb.q.tails || (!hasBackup && !mayOmitSegments) {
		return
	}
	gaps := slices.DeleteFunc(cb.sorted(), func(f Finding) bool { return f.Kind != Gap || f.To == Unbounded })
	from := cb.Next
	if len(gaps) > 0 {
		from = min(from, gaps[0].From)
	}
	cb.partsFrom = from
	cb.parts = cb.findParts(from)

	// The next step may shorten the chain. The segments that it drops are missing unless the tail has them.
	var segmentsEnd uint64
	if n := len(cb.Segments); n > 0 {
		segmentsEnd = cb.Segments[n-1].End + 1
	}

	// Segments are not uploaded in order, so the backup may have the offsets before later segments.
	for _, g := range gaps {
		fills := func(p *part) bool { return p.segment == nil && p.lost == "" && p.overlaps(hole{g.From, g.To}) }
		isSupplied := slices.ContainsFunc(cb.parts, fills) || reach(cb.parts, g.From) >= cb.Next
		if g.From < cb.Next && isSupplied && !cb.mustKeepSegmentsAfter(g) {
			cb.endBefore(g.From)
		}
	}
	gaps = slices.DeleteFunc(gaps, func(f Finding) bool { return f.From < cb.Next })
	cb.found = slices.DeleteFunc(cb.found, func(f Finding) bool {
		supplied := f.Kind == Pending && reach(cb.parts, cb.Next) > cb.Next
		return slices.Contains(gaps, f) || supplied
	})
	cb.setTail(cb.findSpans(gaps, segmentsEnd))
	cb.reportReplaced()
}

// mustKeepSegmentsAfter reports whether the caller reads beyond a gap, and the chain has an intact segment
// there that the tail cannot replace. That is the cleaner's output, which never follows a piece.
func (cb *chainBuilder) mustKeepSegmentsAfter(gap Finding) bool {
	readsBeyond := (cb.q.keepHoles && !cb.q.stopsAtGap) || cb.q.readFrom > gap.To
	return readsBeyond && slices.ContainsFunc(cb.Segments, func(s *Segment) bool {
		isIntact := slices.ContainsFunc(s.Copies, (*Copy).verified)
		return s.Start >= gap.From && isIntact && reach(cb.parts, s.Start) <= s.End
	})
}

// findParts returns the ascending parts that are on the lineage and have records from an offset on.
func (cb *chainBuilder) findParts(from uint64) []*part {
	parts := cb.pieceParts(from, cb.lineage.Epochs, cb.Compacted)
	for _, p := range parts {
		p.from = cb.firstStored(p)
	}

	for _, s := range cb.segments {
		wanted := s.End >= from && (s.complete || !cb.Compacted)
		if wanted && cb.lineage.MayHave(s.epoch, s.End) && slices.ContainsFunc(s.Copies, (*Copy).verified) {
			parts = append(parts, segmentPart(s))
		}
	}

	for _, p := range parts {
		if i := slices.IndexFunc(cb.skips, func(s skip) bool { return s.next == p.from }); i >= 0 {
			p.from = cb.skips[i].from
		}
	}
	slices.SortStableFunc(parts, compareParts)
	return parts
}

// pieceParts returns the pieces that are on a lineage and have records from an offset on.
func (src *sources) pieceParts(from uint64, epochs kafka.Epochs, compacted bool) (parts []*part) {
	for _, t := range slices.Concat(src.tails, src.removedTails) {
		diverges := divergence(epochs, t.epochs, compacted)
		for _, piece := range t.Pieces {
			p := &part{span: span{piece.From, min(piece.Next, diverges)}, size: piece.Size, maxTimestamp: piece.MaxTimestamp, piece: piece, of: t}
			diverged := p.next == piece.Next && !epochs.MayHave(piece.Epoch, piece.Next-1)
			if p.next <= max(from, p.from) || diverged {
				continue
			}

			p.lost = cmp.Or(src.q.unusable[p.pack()], src.q.unusable[p.name()], src.whyLeftoverTail(t))
			if t.view.missing[piece.Pack] {
				p.lost = p.pack() + ": the object is missing"
			}
			parts = append(parts, p)
		}
	}
	return parts
}

func segmentPart(s *Segment) *part {
	return &part{span: span{s.Start, s.End + 1}, size: s.Size, maxTimestamp: s.last, segment: s}
}

func compareParts(a, b *part) int {
	return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.next, b.next), cmp.Compare(a.size, b.size))
}

// pack returns the key of a piece's pack, and name identifies the piece.
func (p *part) pack() string { return p.of.backup.PackKey(p.piece.Pack) }
func (p *part) name() string { return fmt.Sprint(p.pack(), "@", p.piece.Position) }

// best returns the usable part from which to read an offset, or nil. The piece that reaches furthest
// needs the fewest requests. A segment is the last resort, because it is read whole.
func best(parts []*part, offset uint64) (found *part) {
	for _, p := range parts {
		if p.from > offset {
			break
		}
		if p.next <= offset || p.lost != "" {
			continue
		}
		better := found == nil || cmp.Or(
			rank(p.segment == nil, found.segment == nil),
			cmp.Compare(found.next, p.next),
			cmp.Compare(p.size, found.size),
		) < 0
		if better {
			found = p
		}
	}
	return found
}

// reach returns the first offset from the given one on that no usable part has.
func reach(parts []*part, offset uint64) uint64 {
	for _, p := range parts {
		if p.from <= offset && p.lost == "" {
			offset = max(offset, p.next)
		}
	}
	return offset
}

// findSpans returns the offsets that the parts have after the chain, and reports those that are
// missing in between or are known to have followed. gaps are the chain's findings about them, and
// the log is known to reach at least the offset known.
func (cb *chainBuilder) findSpans(gaps []Finding, known uint64) (spans []span) {
	known = max(known, cb.Next)
	for _, g := range gaps {
		known = max(known, g.To+1)
	}
	for _, p := range cb.parts {
		known = max(known, p.next)
	}
	for at := cb.Next; at < known; {
		next := reach(cb.parts, at)
		if next > at {
			spans = append(spans, span{at, next})
		}
		at = known
		if i := slices.IndexFunc(cb.parts, func(p *part) bool { return p.from > next && p.lost == "" }); i >= 0 {
			at = cb.parts[i].from
		}
		if next < at && !cb.reportTailHole(hole{next, at - 1}, gaps) {
			break
		}
	}
	return spans
}

// reportTailHole adds the finding for a hole after the chain. It returns false if the log ends there.
func (cb *chainBuilder) reportTailHole(h hole, gaps []Finding) bool {
	if i := slices.IndexFunc(gaps, func(g Finding) bool { return g.From <= h.to && g.To >= h.from }); i >= 0 {
		_, why, _ := strings.Cut(gaps[i].Text, ": ")
		cb.add(Gap, h.from, h.to, "offsets %d to %d are missing: %s", h.from, h.to, why)
		return true
	}
	why := cb.whyMissing(h, "they are in no uploaded segment and in no volume's backup")
	if i := slices.IndexFunc(cb.parts, func(p *part) bool { return p.lost != "" && p.overlaps(h) }); i >= 0 {
		why = cb.parts[i].lost
	}
	if !cb.replicaSupplies(h) {
		cb.add(Gap, h.from, h.to, "offsets %d to %d are missing: %s", h.from, h.to, why)
		return true
	}
	if !slices.ContainsFunc(cb.found, func(f Finding) bool { return f.Kind == Pending }) {
		cb.addPending(h, "the backup has had", why)
	}
	return false
}

// setTail makes the spans the log's tail.
func (c *Chain) setTail(spans []span) {
	c.Tail = nil
	if len(spans) == 0 {
		return
	}
	t := &Tail{From: spans[0].from, Next: spans[len(spans)-1].next, spans: spans}
	for _, s := range spans {
		t.Boundaries = append(t.Boundaries, s.from)
		for at := s.from; at < s.next; {
			p := best(c.parts, at)
			t.Size += p.size
			t.MaxTimestamp = max(t.MaxTimestamp, p.maxTimestamp/1000)
			at = p.next
		}
	}
	isTailSegment := func(p *part) bool { return p.segment != nil && p.next > t.From }
	if i := slices.IndexFunc(c.parts, isTailSegment); i >= 0 && !c.Compacted {
		// Only consecutive segments count, because replicas may roll at different offsets.
		next := c.parts[i].segment.Start
		for _, p := range c.parts[i:] {
			if p.segment != nil && p.segment.Start >= next {
				next = p.next
				t.Boundaries = append(t.Boundaries, p.segment.Start, next)
			}
		}
	}
	slices.Sort(t.Boundaries)
	outside := func(offset uint64) bool { return offset <= t.From || offset > t.Next }
	t.Boundaries = slices.DeleteFunc(slices.Compact(t.Boundaries), outside)
	c.Tail = t
}

// endTailBefore removes the batches of the tail that have records at or after an offset.
func (c *Chain) endTailBefore(offset uint64) {
	if c.Tail == nil {
		return
	}
	var spans []span
	for _, s := range c.Tail.spans {
		if s.from < offset {
			spans = append(spans, span{s.from, min(s.next, offset)})
		}
	}
	c.setTail(spans)
}

// reportReplaced reports the unusable pieces and segments whose offsets the tail has all the same.
func (cb *chainBuilder) reportReplaced() {
	report := func(s span, why string) {
		s.from = max(s.from, cb.Next)
		covers := func(t span) bool { return t.from <= s.from && s.next <= t.next }
		if cb.Tail != nil && s.from < s.next && slices.ContainsFunc(cb.Tail.spans, covers) {
			cb.add(BadObject, s.from, s.next-1, "offsets %d to %d come from another copy: %s", s.from, s.next-1, why)
		}
	}
	for _, p := range cb.parts {
		if p.lost != "" {
			report(p.span, p.lost)
		}
	}
	for _, s := range cb.segments {
		if s.damaged && cb.lineage.MayHave(s.epoch, s.End) {
			report(span{s.Start, s.End + 1}, s.lost)
		}
	}
}
