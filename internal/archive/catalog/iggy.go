package catalog

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/tierfs/tierfs/internal/broker/iggylog"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
)

// Iggy has neither topic ids nor leader epochs on its disk. A purge, a fence and a new topic with a
// reused number all restart the offsets in the same directory, while the earlier uploads are still in
// the store. The server's timestamps tell these lineages apart: offsets and timestamps rise together
// within one lineage.

// Listed is what a volume's manifest says about an Iggy partition. It matches the server's metadata
// in the same manifest.
type Listed struct {
	storefmt.LogState
	Written time.Time `json:"written"`
}

// iggyPath reports whether a path is that of an Iggy partition, or of its fenced segments.
func iggyPath(path string) (partition, fenced bool) {
	iggy, err := layout.Find(layout.Iggy, 0)
	if err != nil {
		return false, false
	}
	_, reason := iggy.Classify(path)
	return reason == "", reason == layout.Fenced
}

// LayoutOf returns the broker that a partition's name belongs to.
func LayoutOf(name string) layout.Kind {
	if iggy, _ := iggyPath(name); iggy {
		return layout.Iggy
	}
	return layout.Kafka
}

// ListsIggy reports whether the volume's manifest lists all Iggy partitions that the server had.
// Manifests of the old format list only partitions with uploads.
func (v *Volume) ListsIggy() bool {
	return v.Layout == layout.Iggy && len(v.logs)+len(v.Files) > 0
}

// Lists reports whether the volume's manifest lists an Iggy partition.
func (v *Volume) Lists(name string) bool {
	_, ok := v.logs[name]
	return ok
}

// buildIggyLog fills in the log of an Iggy partition.
func (inv *inventory) buildIggyLog(ctx context.Context) error {
	if err := inv.findIggyReplicas(ctx); err != nil || inv.own == nil {
		return err
	}
	owners, err := inv.listCandidates(ctx)
	if err != nil {
		return err
	}
	for _, r := range inv.replicas {
		if err := inv.addNamed(ctx, r); err != nil {
			return err
		}
	}
	probes, err := inv.probeUnnamed(ctx, func(u *upload) bool {
		shared := u.private == nil && inv.inPrefix(u)
		return owners[u.private] != nil || shared
	})
	if err != nil {
		return err
	}
	for _, p := range probes {
		if p.private != nil || slices.ContainsFunc(p.refs, inv.byReplica) {
			inv.addProbed(p, owners[p.private])
		}
	}
	inv.decideIggyLineage()
	if err := inv.rescueMarked(ctx); err != nil {
		return err
	}
	inv.joinEncryptedCopies()
	cb := &chainBuilder{inventory: inv}
	if err := cb.decideChain(ctx); err != nil {
		return err
	}
	inv.Empty = nil // the server fences a log with an empty sealed segment
	return cb.endAtUnfinishedUpload(ctx)
}

func (set *replicaSet) byReplica(reference ref) bool {
	return slices.ContainsFunc(set.replicas, func(r *replica) bool { return r.volume == reference.volume })
}

// findIggyReplicas reads the own manifest, and those of the other volumes. Nothing names an Iggy
// cluster, so another volume is a replica only if both manifests have a segment with the same bytes.
func (inv *inventory) findIggyReplicas(ctx context.Context) error {
	var all []*replica
	for _, v := range inv.c.volumes {
		dirs := v.dirs[inv.Name]
		isOwn := len(dirs) > 0 && v == inv.q.Volume
		isReplica := len(dirs) > 0 && dirs[0].current && inv.mayUse(v)
		if isOwn || isReplica {
			all = append(all, &replica{volume: v, directory: dirs[0]})
		} else if v == inv.q.Volume { // a mount has replaced the manifests since a restore left the partition out
			all = append(all, &replica{volume: v, directory: &directory{}})
		}
	}
	if err := each(ctx, all, inv.c.readReplica); err != nil {
		return err
	}
	inv.own = inv.ownReplica(all)
	if inv.own == nil {
		return nil
	}
	inv.Incarnation = inv.own.inc
	inv.beginIggyLog()
	digests := map[marker.Digest]bool{}
	for _, rec := range inv.own.markers() {
		for _, d := range inv.c.digestVariants(rec.LogHash) {
			digests[d] = true
		}
	}
	common := func(rec marker.Marker) bool {
		return slices.ContainsFunc(inv.c.digestVariants(rec.LogHash), func(d marker.Digest) bool { return digests[d] })
	}
	for _, r := range all {
		if r != inv.own && !slices.ContainsFunc(r.markers(), common) {
			continue
		}
		inv.replicas = append(inv.replicas, r)
		if r.problem != nil {
			inv.add(r.problem.Kind, 0, Unbounded, "%s", r.problem.Text)
		}
		if r.volume.Running && r != inv.own {
			inv.Running = append(inv.Running, r.volume)
		}
	}
	return nil
}

func (r *replica) markers() storefmt.Markers {
	if r.manifest == nil {
		return nil
	}
	return r.manifest.Records
}

// beginIggyLog sets the offset and the time at which the own volume last saw the log begin. It drops
// a partition manifest that is of an earlier lineage.
func (inv *inventory) beginIggyLog() {
	v := inv.own.volume
	markers := inv.own.markers()
	inv.Listed = inv.q.Listed
	if inv.Listed == nil && v.Lists(inv.Name) {
		inv.Listed = &Listed{v.logs[inv.Name], v.manifestStamp.written}
	}
	switch {
	case inv.Listed != nil:
		inv.Start = inv.Listed.Start
		inv.StartKnown = true
		inv.Watermark = inv.Listed.Active
		inv.startDate = cmp.Or(inv.Listed.StartSeen, inv.Listed.Written)
		inv.Since = cmp.Or(inv.Listed.FirstTimestamp, inv.Listed.Written.UnixMicro())
	case v.ListsIggy():
		inv.Since = cmp.Or(inv.q.CreatedAfter, v.manifestStamp.written.UnixMicro())
	case len(markers) > 0:
		inv.Start = firstBaseOffset(inv.own.manifest)
		inv.StartKnown = true
		inv.Since = markers[0].FirstTimestamp
	}
	mayBeCurrent := func(rec marker.Marker) bool { return rec.MaxTimestamp == 0 || rec.MaxTimestamp >= inv.Since }
	if !slices.ContainsFunc(markers, mayBeCurrent) {
		inv.own.manifest = nil
	}
}

// decideIggyLineage keeps the segments of the newest lineage, and sets the log start offset.
func (inv *inventory) decideIggyLineage() {
	// The own manifest has one lineage, even if the server's clock was set back.
	own := map[*Segment]bool{}
	for _, rec := range inv.own.markers() {
		own[inv.segment(rec)] = true
	}
	inv.dropSegments(func(s *Segment) bool { return !own[s] && (s.last < inv.Since || inv.rewritten(s)) })
	inv.dropReplacedLog(own)
	if restart := inv.lastRestart(own); restart != nil {
		inv.dropSegments(func(s *Segment) bool { return s.first < restart.first })
		inv.Start = restart.Start
		inv.Since = restart.first
		inv.Watermark = 0
		inv.KeepsObjects = true
		if inv.Listed != nil {
			inv.dropConsumerOffsets()
			inv.addMetadataConflict("the partition was purged or fenced, or its topic was recreated, after the last copy of the server's metadata. " +
				"The earlier messages and their consumer offsets are not restored")
		} else {
			inv.add(LeftOut, 0, Unbounded, "the segments from before a purge, a fence or a recreation of the topic are not restored")
		}
	}
	dropped := func(rec marker.Marker) bool { return inv.segments[segmentKey{rec.Start, rec.LogHash}] == nil }
	for _, r := range inv.replicas {
		if markers := r.markers(); len(markers) > 0 && !dropped(markers[0]) {
			inv.Start = max(inv.Start, firstBaseOffset(r.manifest))
		}
		if slices.ContainsFunc(r.markers(), dropped) {
			r.manifest = nil // otherwise the dropped segments would count as missing
		}
	}
	if len(inv.segments) == 0 {
		return
	}
	if !inv.StartKnown {
		byStart := func(a, b segmentKey) int { return cmp.Compare(a.start, b.start) }
		inv.Start = slices.MinFunc(slices.Collect(maps.Keys(inv.segments)), byStart).start
	}
	switch {
	case inv.Listed == nil && inv.own.volume.ListsIggy():
		inv.CreatedAfter = cmp.Or(inv.q.CreatedAfter, inv.own.volume.manifestStamp.written.UnixMicro())
		inv.addMetadataConflict("the partition was created after the volume's last manifest, so the server's metadata may lack it")
	case !inv.StartKnown:
		inv.add(UnknownStart, 0, Unbounded, "the log begins at offset %d, and no manifest records the server's log start offset: the messages may have been deleted since", inv.Start)
	}
}

// addMetadataConflict reports that the log is newer than the server's metadata in the store.
func (inv *inventory) addMetadataConflict(text string) {
	if !inv.q.MessagesOnly {
		inv.add(Conflict, 0, Unbounded, "%s", text)
	}
}

// dropConsumerOffsets removes the offsets of an earlier lineage from a copy of the manifest's entry.
func (inv *inventory) dropConsumerOffsets() {
	inv.Listed = new(*inv.Listed)
	inv.Listed.Files = maps.Clone(inv.Listed.Files)
	maps.DeleteFunc(inv.Listed.Files, func(name string, _ []byte) bool { return iggylog.IsOffsetFile(name) })
}

// rewritten reports whether the own manifest has later messages at or below a segment's offsets. A
// restore that ends a log early leaves such segments in the store.
func (inv *inventory) rewritten(s *Segment) bool {
	markers := inv.own.markers()
	i := sort.Search(len(markers), func(i int) bool { return markers[i].Start > s.End })
	return i > 0 && s.last < markers[i-1].FirstTimestamp
}

// dropReplacedLog removes the log that the server began at a fence, if the operator has since moved
// the fenced segments back. Its messages are later than the first one of the restored log, but the
// volume's manifest is later still, and says that the log begins with that earlier message.
func (inv *inventory) dropReplacedLog(own map[*Segment]bool) {
	if inv.Listed == nil || inv.Listed.FirstTimestamp == 0 {
		return
	}
	replaced := map[*Segment]bool{}
	next := map[uint64]bool{} // the offsets that follow those segments
	for _, s := range inv.segmentsByTime() {
		begins := s.Start <= inv.Start && s.first > inv.Since
		if !own[s] && s.last < inv.Listed.Written.UnixMicro() && (begins || next[s.Start]) {
			replaced[s], next[s.End+1] = true, true
		}
	}
	if len(replaced) > 0 {
		inv.dropSegments(func(s *Segment) bool { return replaced[s] })
		inv.KeepsObjects = true
		inv.add(LeftOut, 0, Unbounded, "the segments that the server wrote between a fence and the return of the fenced files are not restored")
	}
}

func (inv *inventory) segmentsByTime() []*Segment {
	return slices.SortedFunc(maps.Values(inv.segments), func(a, b *Segment) int {
		return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(a.Start, b.Start))
	})
}

// lastRestart returns the last segment, by time, at which the offsets go back. It returns nil if
// they never do.
func (inv *inventory) lastRestart(own map[*Segment]bool) (restart *Segment) {
	var highest *Segment
	for _, s := range inv.segmentsByTime() {
		if s.last == 0 { // it did not verify, so its timestamps are unknown
			continue
		}
		hadFirst := inv.Listed != nil && inv.Listed.FirstTimestamp != 0
		sameStart := s.Start == inv.Start && hadFirst
		replacesFirst := restart == nil && s.first > inv.Since && (s.Start < inv.Start || sameStart)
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
func (inv *inventory) dropSegments(other func(*Segment) bool) {
	maps.DeleteFunc(inv.segments, func(_ segmentKey, s *Segment) bool { return other(s) })
	maps.DeleteFunc(inv.of, func(_ *upload, s *Segment) bool { return other(s) })
	inv.marked = slices.DeleteFunc(inv.marked, func(c *Copy) bool { return inv.of[c.upload] == nil })
}

// maySkipTo reports whether the broker accepts missing offsets before a segment.
func (l *Log) maySkipTo(start uint64) bool {
	hasAnchor := l.Listed != nil && l.Listed.Files[iggylog.AnchorName(start)] != nil
	return l.Layout != layout.Iggy || hasAnchor
}

// StartAfterGaps removes the segments before the last gap that has segments after it. Iggy fences a
// log with a gap.
func (l *Log) StartAfterGaps() {
	for _, f := range slices.Backward(l.Findings()) {
		i := slices.IndexFunc(l.Segments, func(s *Segment) bool { return s.Start > f.To })
		if f.Kind != Gap || i < 0 {
			continue
		}
		if i > 0 {
			l.add(Cut, l.Start, l.Segments[i-1].End, "--gaps keep leaves out offsets %d to %d, because Iggy cannot skip the gap after them. Their objects stay in the store", l.Start, l.Segments[i-1].End)
		}
		l.Segments = l.Segments[i:]
		l.Start = l.Segments[0].Start
		return
	}
}
