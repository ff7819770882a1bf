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

// iggyLog fills in the log of an Iggy partition.
func (m *merge) iggyLog(ctx context.Context) error {
	if err := m.findIggyReplicas(ctx); err != nil || m.own == nil {
		return err
	}
	owners, err := m.listCandidates(ctx)
	if err != nil {
		return err
	}
	for _, r := range m.replicas {
		if err := m.addNamed(ctx, r); err != nil {
			return err
		}
	}
	probes, err := m.probeUnnamed(ctx, func(u *upload) bool { return owners[u.private] != nil || u.private == nil && m.inPrefix(u) })
	if err != nil {
		return err
	}
	for _, p := range probes {
		if p.private != nil || slices.ContainsFunc(p.refs, m.byReplica) {
			m.addProbed(p, owners[p.private])
		}
	}
	m.decideIggyHistory()
	if err := m.rescueMarked(ctx); err != nil {
		return err
	}
	m.joinEncryptedCopies()
	m.decideChain()
	m.Empty = nil // the server fences a log with an empty sealed segment
	return nil
}

func (m *merge) byReplica(held ref) bool {
	return slices.ContainsFunc(m.replicas, func(r *replica) bool { return r.volume == held.volume })
}

// findIggyReplicas reads the own manifest, and those of the other volumes. Nothing names an Iggy
// cluster, so another volume is a replica only if both manifests have a segment with the same bytes.
func (m *merge) findIggyReplicas(ctx context.Context) error {
	var all []*replica
	for _, v := range m.c.volumes {
		if dirs := v.dirs[m.Name]; len(dirs) > 0 && (v == m.q.Volume || dirs[0].current && m.mayUse(v)) {
			all = append(all, &replica{volume: v, directory: dirs[0]})
		} else if v == m.q.Volume { // a mount has replaced the manifests since a restore left the partition out
			all = append(all, &replica{volume: v, directory: &directory{}})
		}
	}
	if err := each(ctx, all, m.c.readReplica); err != nil {
		return err
	}
	m.own = m.ownReplica(all)
	if m.own == nil {
		return nil
	}
	m.Incarnation = m.own.inc
	m.beginIggyLog()
	digests := map[marker.Digest]bool{}
	for _, rec := range m.own.records() {
		for _, d := range m.c.formsOf(rec.LogHash) {
			digests[d] = true
		}
	}
	common := func(rec marker.Record) bool {
		return slices.ContainsFunc(m.c.formsOf(rec.LogHash), func(d marker.Digest) bool { return digests[d] })
	}
	for _, r := range all {
		if r != m.own && !slices.ContainsFunc(r.records(), common) {
			continue
		}
		m.replicas = append(m.replicas, r)
		if r.problem != nil {
			m.add(r.problem.Kind, 0, Unbounded, "%s", r.problem.Text)
		}
		if r.volume.Running && r != m.own {
			m.Running = append(m.Running, r.volume)
		}
	}
	return nil
}

func (r *replica) records() storefmt.Records {
	if r.manifest == nil {
		return nil
	}
	return r.manifest.Records
}

// beginIggyLog sets the offset and the time at which the own volume last saw the log begin. It drops
// a partition manifest that is of an earlier history.
func (m *merge) beginIggyLog() {
	v := m.own.volume
	records := m.own.records()
	m.Listed = m.q.Listed
	if m.Listed == nil && v.Lists(m.Name) {
		m.Listed = &Listed{v.logs[m.Name], v.described.written}
	}
	switch {
	case m.Listed != nil:
		m.Start = m.Listed.Start
		m.StartKnown = true
		m.Watermark = m.Listed.Active
		m.startDate = cmp.Or(m.Listed.StartSeen, m.Listed.Written)
		m.Since = cmp.Or(m.Listed.FirstTimestamp, m.Listed.Written.UnixMicro())
	case v.ListsIggy():
		m.Since = cmp.Or(m.q.CreatedAfter, v.described.written.UnixMicro())
	case len(records) > 0:
		m.Start = beginOf(m.own.manifest)
		m.StartKnown = true
		m.Since = records[0].FirstTimestamp
	}
	if !slices.ContainsFunc(records, func(rec marker.Record) bool { return rec.MaxTimestamp == 0 || rec.MaxTimestamp >= m.Since }) {
		m.own.manifest = nil
	}
}

// decideIggyHistory keeps the segments of the newest history, and sets the log start offset.
func (m *merge) decideIggyHistory() {
	// The own manifest has one history, even if the server's clock was set back.
	own := map[*Segment]bool{}
	for _, rec := range m.own.records() {
		own[m.segment(rec)] = true
	}
	m.dropSegments(func(s *Segment) bool { return !own[s] && (s.last < m.Since || m.rewritten(s)) })
	m.dropReplacedLog(own)
	if restart := m.lastRestart(own); restart != nil {
		m.dropSegments(func(s *Segment) bool { return s.first < restart.first })
		m.Start = restart.Start
		m.Since = restart.first
		m.Watermark = 0
		m.KeepsObjects = true
		if m.Listed != nil {
			m.dropConsumerOffsets()
			m.addMetadataConflict("the partition was purged or fenced, or its topic was recreated, after the last copy of the server's metadata. " +
				"The earlier messages and their consumer offsets are not restored")
		} else {
			m.add(LeftOut, 0, Unbounded, "the segments from before a purge, a fence or a recreation of the topic are not restored")
		}
	}
	dropped := func(rec marker.Record) bool { return m.segments[segmentKey{rec.Start, rec.LogHash}] == nil }
	for _, r := range m.replicas {
		if records := r.records(); len(records) > 0 && !dropped(records[0]) {
			m.Start = max(m.Start, beginOf(r.manifest))
		}
		if slices.ContainsFunc(r.records(), dropped) {
			r.manifest = nil // otherwise the dropped segments would count as missing
		}
	}
	if len(m.segments) == 0 {
		return
	}
	if !m.StartKnown {
		m.Start = slices.MinFunc(slices.Collect(maps.Keys(m.segments)), func(a, b segmentKey) int { return cmp.Compare(a.start, b.start) }).start
	}
	switch {
	case m.Listed == nil && m.own.volume.ListsIggy():
		m.CreatedAfter = cmp.Or(m.q.CreatedAfter, m.own.volume.described.written.UnixMicro())
		m.addMetadataConflict("the partition was created after the last copy of the server's metadata, so the server does not know it")
	case !m.StartKnown:
		m.add(UnknownStart, 0, Unbounded, "the log begins at offset %d, and no manifest records the server's log start offset: the messages may have been deleted since", m.Start)
	}
}

// addMetadataConflict reports that the log is newer than the server's metadata in the store.
func (m *merge) addMetadataConflict(text string) {
	if !m.q.MessagesOnly {
		m.add(Conflict, 0, Unbounded, "%s", text)
	}
}

// dropConsumerOffsets removes the offsets of an earlier history from a copy of the manifest's entry.
func (m *merge) dropConsumerOffsets() {
	m.Listed = new(*m.Listed)
	m.Listed.Files = maps.Clone(m.Listed.Files)
	maps.DeleteFunc(m.Listed.Files, func(name string, _ []byte) bool { return iggylog.IsOffsetFile(name) })
}

// rewritten reports whether the own manifest has later messages at or below a segment's offsets. A
// restore that ends a log early leaves such segments in the store.
func (m *merge) rewritten(s *Segment) bool {
	records := m.own.records()
	i := sort.Search(len(records), func(i int) bool { return records[i].Start > s.End })
	return i > 0 && s.last < records[i-1].FirstTimestamp
}

// dropReplacedLog removes the log that the server began at a fence, if the operator has since moved
// the fenced segments back. Its messages are later than the first one of the restored log, but the
// volume's manifest is later still, and says that the log begins with that earlier message.
func (m *merge) dropReplacedLog(own map[*Segment]bool) {
	if m.Listed == nil || m.Listed.FirstTimestamp == 0 {
		return
	}
	replaced := map[*Segment]bool{}
	next := map[uint64]bool{} // the offsets that follow those segments
	for _, s := range m.segmentsByTime() {
		begins := s.Start <= m.Start && s.first > m.Since
		if !own[s] && s.last < m.Listed.Written.UnixMicro() && (begins || next[s.Start]) {
			replaced[s], next[s.End+1] = true, true
		}
	}
	if len(replaced) > 0 {
		m.dropSegments(func(s *Segment) bool { return replaced[s] })
		m.KeepsObjects = true
		m.add(LeftOut, 0, Unbounded, "the segments that the server wrote between a fence and the return of the fenced files are not restored")
	}
}

func (m *merge) segmentsByTime() []*Segment {
	return slices.SortedFunc(maps.Values(m.segments), func(a, b *Segment) int {
		return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(a.Start, b.Start))
	})
}

// lastRestart returns the last segment, by time, at which the offsets go back. It returns nil if
// they never do.
func (m *merge) lastRestart(own map[*Segment]bool) (restart *Segment) {
	var highest *Segment
	for _, s := range m.segmentsByTime() {
		if s.last == 0 { // it did not verify, so its timestamps are unknown
			continue
		}
		hadFirst := m.Listed != nil && m.Listed.FirstTimestamp != 0
		replacesFirst := restart == nil && s.first > m.Since && (s.Start < m.Start || s.Start == m.Start && hadFirst)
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
func (m *merge) dropSegments(other func(*Segment) bool) {
	maps.DeleteFunc(m.segments, func(_ segmentKey, s *Segment) bool { return other(s) })
	maps.DeleteFunc(m.of, func(_ *upload, s *Segment) bool { return other(s) })
	m.marked = slices.DeleteFunc(m.marked, func(c *Copy) bool { return m.of[c.upload] == nil })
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
