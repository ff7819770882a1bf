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
// the store. The server's timestamps tell these histories apart: offsets and timestamps rise together
// within one history.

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

// iggyBuilder decides the history and the log start offset of an Iggy log.
type iggyBuilder struct{ *inventory }

// build fills in the log of an Iggy partition.
func (ib *iggyBuilder) build(ctx context.Context) error {
	if err := ib.findIggyReplicas(ctx); err != nil || ib.own == nil {
		return err
	}
	owners, err := ib.listCandidates(ctx)
	if err != nil {
		return err
	}
	for _, r := range ib.replicas {
		if err := ib.addNamed(ctx, r); err != nil {
			return err
		}
	}
	probes, err := ib.probeUnnamed(ctx, func(u *upload) bool { return owners[u.private] != nil || u.private == nil && ib.inPrefix(u) })
	if err != nil {
		return err
	}
	for _, p := range probes {
		if p.private != nil || slices.ContainsFunc(p.refs, ib.byReplica) {
			ib.addProbed(p, owners[p.private])
		}
	}
	ib.decideIggyHistory()
	if err := ib.rescueMarked(ctx); err != nil {
		return err
	}
	ib.joinEncryptedCopies()
	cb := &chainBuilder{inventory: ib.inventory}
	cb.decideChain()
	ib.Empty = nil // the server fences a log with an empty sealed segment
	return cb.endAtUnfinishedUpload(ctx)
}

func (set *replicaSet) byReplica(reference ref) bool {
	return slices.ContainsFunc(set.replicas, func(r *replica) bool { return r.volume == reference.volume })
}

// findIggyReplicas reads the own manifest, and those of the other volumes. Nothing names an Iggy
// cluster, so another volume is a replica only if both manifests have a segment with the same bytes.
func (ib *iggyBuilder) findIggyReplicas(ctx context.Context) error {
	var all []*replica
	for _, v := range ib.c.volumes {
		if dirs := v.dirs[ib.Name]; len(dirs) > 0 && (v == ib.q.Volume || dirs[0].current && ib.mayUse(v)) {
			all = append(all, &replica{volume: v, directory: dirs[0]})
		} else if v == ib.q.Volume { // a mount has replaced the manifests since a restore left the partition out
			all = append(all, &replica{volume: v, directory: &directory{}})
		}
	}
	if err := each(ctx, all, ib.c.readReplica); err != nil {
		return err
	}
	ib.own = ib.ownReplica(all)
	if ib.own == nil {
		return nil
	}
	ib.Incarnation = ib.own.inc
	ib.beginIggyLog()
	digests := map[marker.Digest]bool{}
	for _, rec := range ib.own.markers() {
		for _, d := range ib.c.digestVariants(rec.LogHash) {
			digests[d] = true
		}
	}
	common := func(rec marker.Marker) bool {
		return slices.ContainsFunc(ib.c.digestVariants(rec.LogHash), func(d marker.Digest) bool { return digests[d] })
	}
	for _, r := range all {
		if r != ib.own && !slices.ContainsFunc(r.markers(), common) {
			continue
		}
		ib.replicas = append(ib.replicas, r)
		if r.problem != nil {
			ib.add(r.problem.Kind, 0, Unbounded, "%s", r.problem.Text)
		}
		if r.volume.Running && r != ib.own {
			ib.Running = append(ib.Running, r.volume)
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
// a partition manifest that is of an earlier history.
func (ib *iggyBuilder) beginIggyLog() {
	v := ib.own.volume
	markers := ib.own.markers()
	ib.Listed = ib.q.Listed
	if ib.Listed == nil && v.Lists(ib.Name) {
		ib.Listed = &Listed{v.logs[ib.Name], v.manifestStamp.written}
	}
	switch {
	case ib.Listed != nil:
		ib.Start = ib.Listed.Start
		ib.StartKnown = true
		ib.Watermark = ib.Listed.Active
		ib.startDate = cmp.Or(ib.Listed.StartSeen, ib.Listed.Written)
		ib.Since = cmp.Or(ib.Listed.FirstTimestamp, ib.Listed.Written.UnixMicro())
	case v.ListsIggy():
		ib.Since = cmp.Or(ib.q.CreatedAfter, v.manifestStamp.written.UnixMicro())
	case len(markers) > 0:
		ib.Start = firstBaseOffset(ib.own.manifest)
		ib.StartKnown = true
		ib.Since = markers[0].FirstTimestamp
	}
	if !slices.ContainsFunc(markers, func(rec marker.Marker) bool { return rec.MaxTimestamp == 0 || rec.MaxTimestamp >= ib.Since }) {
		ib.own.manifest = nil
	}
}

// decideIggyHistory keeps the segments of the newest history, and sets the log start offset.
func (ib *iggyBuilder) decideIggyHistory() {
	// The own manifest has one history, even if the server's clock was set back.
	own := map[*Segment]bool{}
	for _, rec := range ib.own.markers() {
		own[ib.segment(rec)] = true
	}
	ib.dropSegments(func(s *Segment) bool { return !own[s] && (s.last < ib.Since || ib.rewritten(s)) })
	ib.dropReplacedLog(own)
	if restart := ib.lastRestart(own); restart != nil {
		ib.dropSegments(func(s *Segment) bool { return s.first < restart.first })
		ib.Start = restart.Start
		ib.Since = restart.first
		ib.Watermark = 0
		ib.KeepsObjects = true
		if ib.Listed != nil {
			ib.dropConsumerOffsets()
			ib.addMetadataConflict("the partition was purged or fenced, or its topic was recreated, after the last copy of the server's metadata. " +
				"The earlier messages and their consumer offsets are not restored")
		} else {
			ib.add(LeftOut, 0, Unbounded, "the segments from before a purge, a fence or a recreation of the topic are not restored")
		}
	}
	dropped := func(rec marker.Marker) bool { return ib.segments[segmentKey{rec.Start, rec.LogHash}] == nil }
	for _, r := range ib.replicas {
		if markers := r.markers(); len(markers) > 0 && !dropped(markers[0]) {
			ib.Start = max(ib.Start, firstBaseOffset(r.manifest))
		}
		if slices.ContainsFunc(r.markers(), dropped) {
			r.manifest = nil // otherwise the dropped segments would count as missing
		}
	}
	if len(ib.segments) == 0 {
		return
	}
	if !ib.StartKnown {
		ib.Start = slices.MinFunc(slices.Collect(maps.Keys(ib.segments)), func(a, b segmentKey) int { return cmp.Compare(a.start, b.start) }).start
	}
	switch {
	case ib.Listed == nil && ib.own.volume.ListsIggy():
		ib.CreatedAfter = cmp.Or(ib.q.CreatedAfter, ib.own.volume.manifestStamp.written.UnixMicro())
		ib.addMetadataConflict("the partition was created after the volume's last manifest, so the server's metadata may lack it")
	case !ib.StartKnown:
		ib.add(UnknownStart, 0, Unbounded, "the log begins at offset %d, and no manifest records the server's log start offset: the messages may have been deleted since", ib.Start)
	}
}

// addMetadataConflict reports that the log is newer than the server's metadata in the store.
func (ib *iggyBuilder) addMetadataConflict(text string) {
	if !ib.q.MessagesOnly {
		ib.add(Conflict, 0, Unbounded, "%s", text)
	}
}

// dropConsumerOffsets removes the offsets of an earlier history from a copy of the manifest's entry.
func (ib *iggyBuilder) dropConsumerOffsets() {
	ib.Listed = new(*ib.Listed)
	ib.Listed.Files = maps.Clone(ib.Listed.Files)
	maps.DeleteFunc(ib.Listed.Files, func(name string, _ []byte) bool { return iggylog.IsOffsetFile(name) })
}

// rewritten reports whether the own manifest has later messages at or below a segment's offsets. A
// restore that ends a log early leaves such segments in the store.
func (ib *iggyBuilder) rewritten(s *Segment) bool {
	markers := ib.own.markers()
	i := sort.Search(len(markers), func(i int) bool { return markers[i].Start > s.End })
	return i > 0 && s.last < markers[i-1].FirstTimestamp
}

// dropReplacedLog removes the log that the server began at a fence, if the operator has since moved
// the fenced segments back. Its messages are later than the first one of the restored log, but the
// volume's manifest is later still, and says that the log begins with that earlier message.
func (ib *iggyBuilder) dropReplacedLog(own map[*Segment]bool) {
	if ib.Listed == nil || ib.Listed.FirstTimestamp == 0 {
		return
	}
	replaced := map[*Segment]bool{}
	next := map[uint64]bool{} // the offsets that follow those segments
	for _, s := range ib.segmentsByTime() {
		begins := s.Start <= ib.Start && s.first > ib.Since
		if !own[s] && s.last < ib.Listed.Written.UnixMicro() && (begins || next[s.Start]) {
			replaced[s], next[s.End+1] = true, true
		}
	}
	if len(replaced) > 0 {
		ib.dropSegments(func(s *Segment) bool { return replaced[s] })
		ib.KeepsObjects = true
		ib.add(LeftOut, 0, Unbounded, "the segments that the server wrote between a fence and the return of the fenced files are not restored")
	}
}

func (ib *iggyBuilder) segmentsByTime() []*Segment {
	return slices.SortedFunc(maps.Values(ib.segments), func(a, b *Segment) int {
		return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(a.Start, b.Start))
	})
}

// lastRestart returns the last segment, by time, at which the offsets go back. It returns nil if
// they never do.
func (ib *iggyBuilder) lastRestart(own map[*Segment]bool) (restart *Segment) {
	var highest *Segment
	for _, s := range ib.segmentsByTime() {
		if s.last == 0 { // it did not verify, so its timestamps are unknown
			continue
		}
		hadFirst := ib.Listed != nil && ib.Listed.FirstTimestamp != 0
		replacesFirst := restart == nil && s.first > ib.Since && (s.Start < ib.Start || s.Start == ib.Start && hadFirst)
		goesBack := highest != nil && s.Start <= highest.End && s.first > highest.last && !(own[s] && own[highest])
		if replacesFirst || goesBack {
			restart, highest = s, s
		} else if highest == nil || s.End > highest.End {
			highest = s
		}
	}
	return restart
}

// dropSegments removes segments of another history. The references on their uploads are not released,
// because a fenced directory may need them.
func (ib *iggyBuilder) dropSegments(other func(*Segment) bool) {
	maps.DeleteFunc(ib.segments, func(_ segmentKey, s *Segment) bool { return other(s) })
	maps.DeleteFunc(ib.of, func(_ *upload, s *Segment) bool { return other(s) })
	ib.marked = slices.DeleteFunc(ib.marked, func(c *Copy) bool { return ib.of[c.upload] == nil })
}

// maySkipTo reports whether the broker accepts missing offsets before a segment.
func (l *Log) maySkipTo(start uint64) bool {
	return l.Layout != layout.Iggy || l.Listed != nil && l.Listed.Files[iggylog.AnchorName(start)] != nil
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
