package catalog

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
)

// Each replica of a compacted partition cleans its log at other times, and the store also has
// segments that a replica has since replaced. If an old version of one segment were followed by a
// new version of a later one, the log could have a record without the tombstone that deleted it, or
// a transaction without its abort marker.
//
// The chain is therefore the content of one manifest. Only complete segments, from which the cleaner
// has removed nothing, and the tail may continue it.

// version describes the generation that a compacted log comes from.
type version struct {
	cleaning cleaning
	earlier  bool // the fallback has chosen no current manifest
	whole    bool // see [chainBuilder.wholeGenerations]
}

// generation is the chain that one replica's manifest leads to.
type generation struct {
	by       *replica // nil for the chain that consists only of complete segments
	segments []*Segment
	holes    []hole // the manifest's segments without a usable copy
	next     uint64
	empty    []uint64
	cleaning cleaning
}

// intact returns the offset up to which the generation has all records.
func (g *generation) intact() uint64 {
	if len(g.holes) > 0 {
		return g.holes[0].from
	}
	return g.next
}

// verified returns the offset up to which the generation has all records in verified uploads.
func (g *generation) verified() uint64 {
	i := slices.IndexFunc(g.segments, func(s *Segment) bool { return !s.Copies[0].verified() })
	if i < 0 {
		return g.intact()
	}
	return min(g.intact(), g.segments[i].Start)
}

// reach is intact for the generation together with the parts that continue it.
func (g *generation) reach(parts []*part) uint64 {
	if len(g.holes) > 0 {
		return g.intact()
	}
	return reach(parts, g.next)
}

// listedAsCompacted reports whether a manifest says that the log is compacted.
func (set *replicaSet) listedAsCompacted() bool {
	return slices.ContainsFunc(set.replicas, func(r *replica) bool {
		inManifest := r.manifest != nil && r.manifest.Compacted
		inState := r.state != nil && r.state.compacted
		return inManifest || inState
	})
}

// decideCompactedChain is decideChain for a compacted log.
func (cb *chainBuilder) decideCompactedChain(ctx context.Context) error {
	cb.findCompactedDamage()
	all := cb.everyGeneration()
	generations := []*generation{{next: cb.Start}}
	described := cb.Start
	for _, r := range slices.Concat(cb.replicas, cb.versions) {
		if r.manifest != nil {
			g := cb.generationOf(r)
			generations = append(generations, g)
			described = max(described, g.intact())
		}
	}
	usable := slices.DeleteFunc(slices.Clone(all), func(s *Segment) bool { return !cb.usable(s) })
	complete, err := cb.copies.findComplete(ctx, usable, described)
	if err != nil {
		return err
	}
	for _, s := range usable {
		s.complete = s.complete || complete[s]
	}
	for _, g := range generations {
		cb.continueGeneration(g, all)
	}
	g := slices.MinFunc(generations, cb.compareGenerations)
	cb.cleanedTo = Unbounded
	if cb.q.fallback && !cb.q.includeRemoved {
		g = cb.fallbackGeneration(generations)
	}
	if cb.q.includeRemoved {
		g = cb.leastCleaned(generations)
		cb.cleanedTo = cb.cleanedToOf(g)
		byNext := func(a, b *generation) int { return cmp.Compare(a.next, b.next) }
		cb.versionsEnd = slices.MaxFunc(generations, byNext).next
	}
	cb.Segments = g.segments
	cb.Next = g.next
	cb.version.cleaning = g.cleaning
	cb.cleanedEnd = cb.cleanedToOf(g)
	if r := g.by; r != nil { // the store's time is that of the copy in a copied bucket
		now := cb.c.opt.Now
		cb.seeding.ManifestAge = new(max(now.Sub(r.volume.manifests[r.inc].Modified), now.Sub(r.manifest.Written)))
	}
	cb.Empty = slices.DeleteFunc(g.empty, func(start uint64) bool { return start < cb.Start || start >= cb.Next })
	for _, s := range cb.Segments {
		if cb.q.group != "" {
			s.Copies = slices.DeleteFunc(s.Copies, func(c *Copy) bool { return !cb.preferred(c) })
		}
		if s.damaged {
			cb.add(BadObject, s.Start, s.End, "offsets %d to %d come from another copy: %s", s.Start, s.End, s.lost)
		}
	}
	for _, h := range append(g.holes, cb.strandedAfterChain(all)...) {
		if !cb.reportHole(h, all) {
			break
		}
	}
	return nil
}

// reportReplacedRecords extends the first gap of a compacted log. If the cleaner has removed offset 1
// in favor of offset 24, a log that ends at a gap from offset 18 has no value for that key at all.
func (cb *chainBuilder) reportReplacedRecords() {
	gap := firstStop(cb.sorted())
	if gap == nil || gap.Kind != Gap || gap.From <= cb.Start || gap.From >= cb.cleanedEnd {
		return
	}

	cb.found[slices.Index(cb.found, *gap)].Text += fmt.Sprintf(
		"; offsets %d to %d may also lack keys, which the log cleaner has removed in favor of later records", cb.Start, gap.From-1)
}

// everyGeneration returns all segments on the lineage that have records at or above the log start,
// ascending. They may overlap.
func (cb *chainBuilder) everyGeneration() (all []*Segment) {
	order := func(a, b segmentKey) int {
		return cmp.Or(cmp.Compare(a.start, b.start), slices.Compare(a.digest[:], b.digest[:]))
	}
	for _, key := range slices.SortedFunc(maps.Keys(cb.segments), order) {
		if s := cb.segments[key]; s.End >= cb.Start && cb.lineage.MayHave(s.epoch, s.End) {
			slices.SortFunc(s.Copies, compareCopies)
			all = append(all, s)
		}
	}
	return all
}

// usable reports whether a segment has a copy that the query accepts.
func (cb *chainBuilder) usable(s *Segment) bool {
	return slices.ContainsFunc(s.Copies, func(c *Copy) bool { return cb.q.group == "" || cb.preferred(c) })
}

// generationOf returns the part of a replica's manifest that is on the lineage, and that the query
// can use.
func (cb *chainBuilder) generationOf(r *replica) *generation {
	manifest := r.manifest
	next := max(cb.Start, firstBaseOffset(manifest))
	g := &generation{by: r, next: next, empty: slices.Clone(manifest.Empty), cleaning: cleaningOf(r)}
	if g.next > cb.Start {
		g.holes = append(g.holes, hole{cb.Start, g.next - 1})
	}
	for _, rec := range manifest.Records {
		s := cb.segments.of(rec)
		if rec.End < cb.Start || rec.Start >= manifest.Next {
			continue
		}
		if !cb.lineage.MayHave(s.epoch, s.End) {
			return g
		}

		cb.skipTo(g, s.Start)
		switch {
		case cb.usable(s):
			g.segments = append(g.segments, s)
		case len(s.Copies) > 0:
			cb.seeding.Private = true
			return g
		default:
			g.holes = append(g.holes, hole{max(s.Start, cb.Start), s.End})
		}
		g.next = s.End + 1
	}
	last := manifest.Next - 1
	epochs := epochsIn(manifest.Files)
	divergesAtEnd := manifest.Next > g.next && !cb.lineage.MayHave(epochs.At(last), last)
	if manifest.Next < g.next || divergesAtEnd {
		return g
	}
	cb.skipTo(g, manifest.Next)
	cb.snapshots.add(manifest)
	return g
}

// skipTo advances a generation over offsets that its manifest skips. Those that its cleaner has not
// reached are a hole if a replica has found that its disk has lost records there.
func (cb *chainBuilder) skipTo(g *generation, next uint64) {
	if g.cleaning.idle {
		from := max(g.next, g.by.manifest.Cleaner.Offset)
		if from < next && cb.hasOnlyCopyIn(hole{from, next - 1}) {
			g.holes = append(g.holes, hole{from, next - 1})
		}
	}
	g.next = max(g.next, next)
}

// continueGeneration ends a generation before its trailing holes, and appends the complete segments
// that follow.
func (cb *chainBuilder) continueGeneration(g *generation, all []*Segment) {
	trailing := func(h hole) bool { return len(g.segments) == 0 || h.from > g.segments[len(g.segments)-1].End }
	for n := len(g.holes); n > 0 && trailing(g.holes[n-1]); n-- {
		g.next = g.holes[n-1].from
		g.holes = g.holes[:n-1]
	}
	g.cleaning.end = g.next
	for len(all) > 0 && all[0].Start <= g.next {
		var longest *Segment
		for ; len(all) > 0 && all[0].Start <= g.next; all = all[1:] {
			s := all[0]
			// Only the first segment may begin earlier, with records that are deleted.
			isFirst := g.next == cb.Start && len(g.segments) == 0
			follows := s.Start == g.next || isFirst
			if follows && s.complete && cb.usable(s) && (longest == nil || s.End > longest.End) {
				longest = s
			}
		}
		if longest != nil {
			g.segments = append(g.segments, longest)
			g.next = longest.End + 1
		}
	}
}

// compareGenerations orders the best generation first. That is the one that reaches furthest.
func (cb *chainBuilder) compareGenerations(a, b *generation) int {
	order := cmp.Or(
		cmp.Compare(b.verified(), a.verified()),
		cmp.Compare(b.intact(), a.intact()),
		cmp.Compare(b.next, a.next),
		rank(a.by != nil, b.by != nil),
	)
	if order != 0 || a.by == nil {
		return order
	}
	return cmp.Or(
		rank(a.by == cb.own, b.by == cb.own),
		b.by.manifest.Written.Compare(a.by.manifest.Written),
		cmp.Compare(a.by.volume.Name, b.by.volume.Name),
	)
}

// strandedAfterChain returns the hole, if any, between the chain and the end of the last segment that
// it does not lead to. An intact segment does not count while a running replica has the partition.
func (cb *chainBuilder) strandedAfterChain(all []*Segment) []hole {
	next := cb.Next
	for _, s := range all {
		if len(s.Copies) > 0 && !cb.usable(s) {
			cb.seeding.Private = true
		}
		lost := len(s.Copies) == 0 && s.named
		if len(cb.running) == 0 || lost {
			next = max(next, s.End+1)
		}
	}
	if next == cb.Next {
		return nil
	}
	return []hole{{cb.Next, next - 1}}
}
