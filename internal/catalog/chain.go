package catalog

import (
	"cmp"
	"context"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// builtChain is a chain, with what its construction has shown.
type builtChain struct {
	Chain
	seeding     Seeding
	snapshots   snapshots
	version     version
	cleanedTo   uint64   // see [KafkaLog.CleanedTo]
	unlinked    []uint64 // as in [KafkaLog]
	remoteStart *uint64  // see [KafkaLog.RemoteStart]
}

// chainBuilder picks the segments and the tail of a log whose lineage and start are decided. It takes
// over the inventory's segments: it orders their copies, and removes those that the log must not use.
type chainBuilder struct {
	*sources
	*inventory
	lineage lineage
	start   logStart

	builtChain

	skips       []skip
	lost        []skip // those that are damage
	versionsEnd uint64 // the furthest end of any generation, if the query has IncludeRemoved
	cleanedEnd  uint64 // the cleaner may have removed records in favor of those before this offset
}

func newChainBuilder(src *sources, inv *inventory, lin lineage, start logStart) *chainBuilder {
	cb := &chainBuilder{sources: src, inventory: inv, lineage: lin, start: start}
	cb.Chain = Chain{Start: start.offset, Compacted: inv.compacted}
	cb.snapshots.at = map[uint64][]byte{}
	return cb
}

// buildChain is the stage that picks the records of a Kafka log.
func buildChain(ctx context.Context, src *sources, inv *inventory, lin lineage, start logStart) (builtChain, error) {
	cb := newChainBuilder(src, inv, lin, start)
	cb.lowerStart()

	decideChain := cb.decideChain
	if cb.Compacted {
		decideChain = cb.decideCompactedChain
	}
	if err := decideChain(ctx); err != nil {
		return builtChain{}, err
	}
	cb.decideTail()
	if err := cb.endAtUnfinishedUpload(ctx); err != nil {
		return builtChain{}, err
	}

	cb.reportUnattributed()
	cb.reportUnlinked()
	cb.finishRemoved()
	cb.reportRemoteStorage()
	cb.reportReplacedRecords()
	return cb.builtChain, nil
}

// skip is a range of offsets between two segments in which a replica has no record.
type skip struct {
	from, next uint64
	by         *replica
	after      *Segment // the one before the range; it may be nil
	lost       bool     // see damaged.go
}

// hole is a range of offsets, both inclusive, that a chain lacks.
type hole struct{ from, to uint64 }

// decideChain picks the segments of a Kafka log that is not compacted.
func (cb *chainBuilder) decideChain(ctx context.Context) error {
	cb.readManifestsOnLineage()
	if err := cb.findDamage(ctx); err != nil {
		return err
	}
	cb.pickSegments()
	return nil
}

// pickSegments picks the longest chain, and reports what is missing in and after it.
func (cb *chainBuilder) pickSegments() {
	cb.dropFalseSkips()
	all := cb.alignedWithReplicas(cb.onLineage())
	chain, holes := cb.longest(all, cb.preferred)
	if len(holes) > 0 && cb.q.group == "" {
		enough := cb.end(chain)
		chain, _ = cb.longest(all, func(*Copy) bool { return true })
		for n := len(chain) - 1; n >= 0 && chain[n].Start >= enough && !cb.preferred(chain[n].Copies[0]); n-- {
			chain = chain[:n]
		}
		holes = cb.holesIn(chain)
	}
	for _, s := range chain {
		if cb.q.group != "" {
			s.Copies = slices.DeleteFunc(s.Copies, func(c *Copy) bool { return !cb.preferred(c) })
		}
		if !s.named {
			cb.downloadKept(s)
		}
	}
	cb.Segments, cb.Next = chain, cb.end(chain)
	if last := cb.lastStranded(all); last != nil {
		holes = append(holes, hole{cb.Next, last.End})
	} else if len(holes) == 0 {
		cb.reportUnreached(all)
	}
	for _, h := range holes {
		if !cb.reportHole(h, all) {
			break
		}
	}
	cb.Empty = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(cb.Empty))), func(start uint64) bool {
		return start < cb.Start || start >= cb.Next || cb.covers(start, start)
	})
	cb.reportSkips()
	for _, s := range all {
		if s.damaged && s.End < cb.Next && !slices.ContainsFunc(holes, s.overlaps) {
			cb.add(BadObject, s.Start, s.End, "offsets %d to %d come from another copy: %s", s.Start, s.End, s.lost)
		}
	}
}

func (s *Segment) overlaps(h hole) bool { return s.Start <= h.to && s.End >= h.from }

// preferred reports whether a chain should use a copy. A running replica is usually ahead, and a chain of
// its private objects would make a restore download the whole log. The tail gets their newer records
// instead, except under Iggy, which has none.
func (cb *chainBuilder) preferred(c *Copy) bool {
	if cb.q.group != "" {
		if !c.Marker.Shared() {
			return false
		}
		return c.Registration.Shift != 0 || c.root == bucket.SharedKey(cb.c.opt.SharePrefix, cb.q.group, cb.q.name)
	}
	ofRunning := c.Owner != nil && c.Owner.Running && len(cb.running) > 0
	return !ofRunning || cb.q.volume == nil || cb.layout == layout.Iggy
}

// readManifestsOnLineage collects the skipped offsets, the empty segments and the producer
// snapshots from the parts of the manifests that are on the lineage.
func (cb *chainBuilder) readManifestsOnLineage() {
	for _, r := range cb.replicas {
		if r.manifest == nil {
			continue
		}
		// Below Next, neighbours in the manifest are neighbours in the replica's log.
		from := firstBaseOffset(r.manifest)
		var last *Segment
		diverged := false
		for _, rec := range r.manifest.Records {
			if rec.Start >= r.manifest.Next {
				break
			}
			if diverged = !cb.lineage.MayHave(cb.segments.of(rec).epoch, rec.End); diverged {
				break
			}
			if from < rec.Start {
				cb.skips = append(cb.skips, skip{from: from, next: rec.Start, by: r, after: last})
			}
			last = cb.segments.of(rec)
			from = rec.End + 1
		}
		if diverged {
			continue
		}
		if from < r.manifest.Next {
			cb.skips = append(cb.skips, skip{from: from, next: r.manifest.Next, by: r, after: last})
		}
		cb.Empty = append(cb.Empty, r.manifest.Empty...)
		cb.snapshots.add(r.manifest)
	}
}

// dropFalseSkips keeps the skips in which no replica is known to have records, and sorts them. A
// replica that was restored with a gap skips offsets that others have.
func (cb *chainBuilder) dropFalseSkips() {
	starts := map[uint64]bool{}
	for _, s := range cb.segments {
		starts[s.Start] = starts[s.Start] || cb.lineage.MayHave(s.epoch, s.End)
	}
	cb.skips = slices.DeleteFunc(cb.skips, func(s skip) bool { return starts[s.from] })
	slices.SortFunc(cb.skips, func(a, b skip) int {
		return cmp.Or(cmp.Compare(a.from, b.from), rank(a.by == cb.own, b.by == cb.own))
	})
	cb.skips = slices.CompactFunc(cb.skips, func(a, b skip) bool { return a.from == b.from && a.next == b.next })
}

// reportSkips reports the offsets that the chain lacks because another replica's log skips them
// too.
func (cb *chainBuilder) reportSkips() {
	for _, s := range cb.skips {
		if s.by != cb.own && s.from >= cb.Start && s.next <= cb.Next && !cb.covers(s.from, s.next-1) {
			cb.add(Skipped, s.from, s.next-1, "offsets %d to %d have no records on volume %s: it was restored with a gap there, their segment was removed from its disk, or the log was once compacted", s.from, s.next-1, s.by.volume.Name)
		}
	}
}

// advance returns the first offset at or after the given one that may have a record.
func (cb *chainBuilder) advance(offset uint64) uint64 {
	for _, s := range cb.skips {
		if s.from <= offset && offset < s.next {
			offset = s.next
		}
	}
	return offset
}

// end returns the offset that follows a chain.
func (cb *chainBuilder) end(chain []*Segment) uint64 {
	if len(chain) == 0 {
		return cb.Start
	}
	return cb.advance(chain[len(chain)-1].End + 1)
}

// onLineage returns the segments on the lineage that have records at or above the log start,
// ascending. Of two with the same offsets and different bytes it keeps one.
func (cb *chainBuilder) onLineage() (all []*Segment) {
	for _, s := range cb.segments {
		if s.End >= cb.Start && cb.lineage.MayHave(s.epoch, s.End) {
			slices.SortFunc(s.Copies, compareCopies)
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(a, b *Segment) int {
		c := cmp.Or(
			cmp.Compare(a.Start, b.Start),
			cmp.Compare(a.End, b.End),
			rank(len(a.Copies) > 0, len(b.Copies) > 0),
		)
		if c != 0 || len(a.Copies) == 0 {
			return c
		}
		x, y := a.Copies[0], b.Copies[0]
		return cmp.Or(
			rank(x.verified(), y.verified()),
			rank(x.own, y.own),
			y.stored.Compare(x.stored),
			rank(a.named, b.named),
			cmp.Compare(x.stem, y.stem),
		)
	})
	return slices.CompactFunc(all, func(b, a *Segment) bool {
		if a.Start != b.Start || a.End != b.End {
			return false
		}
		// A segment that a volume has uploaded again, or that failed verification, is not a
		// conflict.
		if len(a.Copies) > 0 && len(b.Copies) > 0 {
			x, y := a.Copies[0], b.Copies[0]
			if x != y && x.verified() && y.verified() && (x.private == nil || x.private != y.private) {
				cb.add(Conflict, a.Start, Unbounded, "offsets %d to %d exist twice with different bytes, and the leader epochs do not show which copy is correct: %s and %s",
					a.Start, a.End, min(x.stem, y.stem)+bucket.LogSuffix, max(x.stem, y.stem)+bucket.LogSuffix)
			}
		}
		return true
	})
}

// verified reports whether the uploader found the segment valid in the broker's format.
func (c *Copy) verified() bool { return c.Marker.Flags&marker.FlagBlockChecksums == 0 }

// cost orders the ways to get a segment: keep it, take a reference on it, download it.
func (c *Copy) cost() int {
	switch {
	case c.own:
		return 0
	case c.Owner == nil:
		return 1
	case !c.Owner.Running:
		return 1 << 10
	}
	return 1<<10 + 1
}

func compareCopies(a, b *Copy) int {
	return cmp.Or(
		rank(a.Owner == nil, b.Owner == nil),
		rank(!a.pendingDeletion, !b.pendingDeletion),
		rank(len(a.sidecars) > 0, len(b.sidecars) > 0),
		cmp.Compare(a.cost(), b.cost()),
		cmp.Compare(len(b.refs), len(a.refs)),
		cmp.Compare(a.stem, b.stem),
	)
}

// unverifiedCost makes a chain prefer any number of downloads to a segment that may be damaged.
const unverifiedCost = 1 << 30

// route is the best way to continue a log with a segment.
type route struct {
	*Segment
	then  *route
	reach uint64 // the offset that follows its last segment
	cost  int
}

func (r *route) beats(other *route) bool {
	return other == nil || cmp.Or(cmp.Compare(r.reach, other.reach), cmp.Compare(other.cost, r.cost)) > 0
}

// longest returns the chain of segments with a usable copy that reaches furthest from the log
// start, and after each hole continues with the next existing segment. A chain changes from one
// replica's segments to another's only where one ends and the other begins.
func (cb *chainBuilder) longest(all []*Segment, usable func(*Copy) bool) (chain []*Segment, holes []hole) {
	best := map[uint64]*route{} // by base offset
	var routes []*route
	for _, s := range slices.Backward(all) {
		i := slices.IndexFunc(s.Copies, usable)
		if i < 0 {
			continue
		}
		r := &route{Segment: s, reach: cb.advance(s.End + 1), cost: s.Copies[i].cost()}
		if !s.Copies[i].verified() {
			r.cost += unverifiedCost
		}
		r.then = best[r.reach]
		if r.then != nil {
			r.reach = r.then.reach
			r.cost += r.then.cost
		}
		routes = append(routes, r)
		if r.beats(best[s.Start]) {
			best[s.Start] = r
		}
	}
	slices.Reverse(routes)
	var next *route
	for _, r := range routes { // the first segment may begin below the log start
		if r.Start <= cb.advance(cb.Start) && r.beats(next) {
			next = r
		}
	}
	for {
		for ; next != nil; next = next.then {
			chain = append(chain, next.Segment)
		}
		end := cb.end(chain)
		for len(routes) > 0 && routes[0].Start < end {
			routes = routes[1:]
		}
		if len(routes) == 0 {
			break
		}
		next = best[routes[0].Start]
	}
	return chain, cb.holesIn(chain)
}

func (cb *chainBuilder) holesIn(chain []*Segment) (holes []hole) {
	for i, s := range chain {
		if from := cb.advance(cb.end(chain[:i])); from < s.Start {
			holes = append(holes, hole{from, s.Start - 1})
		}
	}
	return holes
}
