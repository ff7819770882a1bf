package catalog

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sort"

	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/marker"
)

// iggyCollector builds the inventory of an Iggy partition. It keeps only the segments of one lineage,
// and drops the replicas' manifests of the others.
type iggyCollector struct {
	*collector
	iggyLineage
}

// takeIggyInventory collects the segments of the newest lineage. listed is the lineage according to the
// own volume's manifests.
func takeIggyInventory(ctx context.Context, src *sources, listed iggyLineage) (*inventory, iggyLineage, error) {
	col := &iggyCollector{newCollector(src, seekPlan{}), listed}
	if err := col.addAllNamed(ctx); err != nil {
		return nil, listed, err
	}

	owners := col.listing.owners
	probes, err := col.probeUnnamed(ctx, func(u *upload) bool {
		shared := u.private == nil && col.inPrefix(u)
		return owners[u.private] != nil || shared
	})
	if err != nil {
		return nil, listed, err
	}
	for _, p := range probes {
		if p.private != nil || slices.ContainsFunc(p.refs, col.byReplica) {
			col.addProbed(p, owners[p.private])
		}
	}

	col.decideIggyLineage()
	if err := col.rescueMarked(ctx); err != nil {
		return nil, listed, err
	}
	col.segments.joinEncryptedCopies(col.c)
	col.uploads = col.storedUploads()
	return &col.inventory, col.iggyLineage, nil
}

func (set *replicaSet) byReplica(reference ref) bool {
	return slices.ContainsFunc(set.replicas, func(r *replica) bool { return r.volume == reference.volume })
}

// decideIggyLineage keeps the segments of the newest lineage, and sets the log start offset.
func (col *iggyCollector) decideIggyLineage() {
	// The own manifest has one lineage, even if the server's clock was set back.
	own := map[*Segment]bool{}
	for _, rec := range col.own.markers() {
		own[col.segment(rec)] = true
	}
	col.dropSegments(func(s *Segment) bool { return !own[s] && (s.last < col.Since || col.rewritten(s)) })
	col.dropReplacedLog(own)
	col.dropAnchoredGaps(own)
	if restart := col.lastRestart(own); restart != nil {
		col.dropSegments(func(s *Segment) bool { return s.first < restart.first })
		col.start.offset = restart.Start
		col.Since = restart.first
		col.start.watermark = 0
		col.keepsObjects = true
		if col.Listed != nil {
			col.dropConsumerOffsets()
			col.addMetadataConflict("the partition was fenced, or its topic was recreated, after the last copy of the server's metadata. " +
				"The earlier messages and their consumer offsets are not restored")
		} else {
			col.add(LeftOut, 0, Unbounded, "the segments from before a fence or a recreation of the topic are not restored")
		}
	}
	dropped := func(rec marker.Marker) bool { return col.segments[segmentKey{rec.Start, rec.LogHash}] == nil }
	for _, r := range col.replicas {
		if markers := r.markers(); len(markers) > 0 && !dropped(markers[0]) {
			col.start.offset = max(col.start.offset, firstBaseOffset(r.manifest))
		}
		if slices.ContainsFunc(r.markers(), dropped) {
			r.manifest = nil // otherwise the dropped segments would count as missing
		}
	}
	if len(col.segments) == 0 {
		return
	}
	if !col.start.known {
		byStart := func(a, b segmentKey) int { return cmp.Compare(a.start, b.start) }
		col.start.offset = slices.MinFunc(slices.Collect(maps.Keys(col.segments)), byStart).start
	}
	switch {
	case col.Listed == nil && col.own.volume.ListsIggy():
		col.CreatedAfter = cmp.Or(col.q.createdAfter, col.own.volume.manifestStamp.written.UnixMicro())
		col.addMetadataConflict("the partition was created after the volume's last manifest, so the server's metadata may lack it")
	case !col.start.known:
		col.add(UnknownStart, 0, Unbounded, "the log begins at offset %d, and no manifest records the server's log start offset: the messages may have been deleted since", col.start.offset)
	}
}

// addMetadataConflict reports that the log is newer than the server's metadata in the store.
func (col *iggyCollector) addMetadataConflict(text string) {
	if !col.q.messagesOnly {
		col.add(Conflict, 0, Unbounded, "%s", text)
	}
}

// dropConsumerOffsets removes the offsets of an earlier lineage from a copy of the manifest's entry.
func (col *iggyCollector) dropConsumerOffsets() {
	col.Listed = new(*col.Listed)
	col.Listed.Files = maps.Clone(col.Listed.Files)
	maps.DeleteFunc(col.Listed.Files, func(name string, _ []byte) bool { return iggy.IsOffsetFile(name) })
}

// rewritten reports whether the own manifest has later messages at or below a segment's offsets. A
// restore that ends a log early leaves such segments in the store.
func (col *iggyCollector) rewritten(s *Segment) bool {
	markers := col.own.markers()
	i := sort.Search(len(markers), func(i int) bool { return markers[i].Start > s.End })
	return i > 0 && s.last < markers[i-1].FirstTimestamp
}

// dropAnchoredGaps removes the uploads with offsets that the log skips. A server drops the messages that were not
// durable at its crash, and its anchor then fits only the truncated log.
func (col *iggyCollector) dropAnchoredGaps(own map[*Segment]bool) {
	if col.Listed == nil {
		return
	}
	for _, content := range col.Listed.Files {
		if gap, ok := iggy.ParseAnchor(content); ok {
			col.dropSegments(func(s *Segment) bool {
				isEarlier := s.last < col.Listed.Written.UnixMicro() // a later log may have these offsets
				return !own[s] && isEarlier && s.End > gap.End && s.Start < gap.Next
			})
		}
	}
}

// dropReplacedLog removes the log that the server began at a fence, if the operator has since moved
// the fenced segments back. Its messages are later than the first one of the restored log, but the
// volume's manifest is later still, and says that the log begins with that earlier message.
func (col *iggyCollector) dropReplacedLog(own map[*Segment]bool) {
	if col.Listed == nil || col.Listed.FirstTimestamp == 0 {
		return
	}
	replaced := map[*Segment]bool{}
	next := map[uint64]bool{} // the offsets that follow those segments
	for _, s := range col.segmentsByTime() {
		begins := s.Start <= col.start.offset && s.first > col.Since
		if !own[s] && s.last < col.Listed.Written.UnixMicro() && (begins || next[s.Start]) {
			replaced[s], next[s.End+1] = true, true
		}
	}
	if len(replaced) > 0 {
		col.dropSegments(func(s *Segment) bool { return replaced[s] })
		col.keepsObjects = true
		col.add(LeftOut, 0, Unbounded, "the segments that the server wrote between a fence and the return of the fenced files are not restored")
	}
}

func (col *iggyCollector) segmentsByTime() []*Segment {
	return slices.SortedFunc(maps.Values(col.segments), func(a, b *Segment) int {
		return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(a.Start, b.Start))
	})
}

// lastRestart returns the last segment, by time, at which the offsets go back. It returns nil if
// they never do.
func (col *iggyCollector) lastRestart(own map[*Segment]bool) (restart *Segment) {
	var highest *Segment
	for _, s := range col.segmentsByTime() {
		if s.last == 0 { // it did not verify, so its timestamps are unknown
			continue
		}
		hadFirst := col.Listed != nil && col.Listed.FirstTimestamp != 0
		sameStart := s.Start == col.start.offset && hadFirst
		replacesFirst := restart == nil && s.first > col.Since && (s.Start < col.start.offset || sameStart)
		goesBack := highest != nil && s.Start <= highest.End && s.first > highest.last && !(own[s] && own[highest])
		if replacesFirst || goesBack {
			restart, highest = s, s
		} else if highest == nil || s.End > highest.End {
			highest = s
		}
	}
	return restart
}

// dropSegments removes segments of another lineage. The references on their uploads are not released,
// because a fenced directory may need them.
func (col *iggyCollector) dropSegments(other func(*Segment) bool) {
	maps.DeleteFunc(col.segments, func(_ segmentKey, s *Segment) bool { return other(s) })
	maps.DeleteFunc(col.of, func(_ *upload, s *Segment) bool { return other(s) })
	col.marked = slices.DeleteFunc(col.marked, func(c *Copy) bool { return col.of[c.upload] == nil })
}
