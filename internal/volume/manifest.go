package volume

import (
	"errors"
	"iter"
	"math"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/manifest"
	"github.com/tierfs/tierfs/marker"
)

// Manifest returns the manifest of the partition's uploaded segments, without a timestamp. It
// returns nil if no segment is uploaded. For a compacted partition it can fail with
// [manifest.ErrUnsettled].
func (p *Partition) Manifest() (*bucket.Manifest, error) {
	return p.table.manifests.Partition(p.manifestSnapshot(), true)
}

// ManifestKey returns the key of the partition's manifest. It returns false if the partition has
// never begun an upload.
func (p *Partition) ManifestKey() (string, bool) {
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	inc := p.state.ID()
	return p.table.manifests.Key(inc), !inc.IsZero()
}

// noteManifestFileReplaced notifies the watches if the broker has replaced a file that is part of a
// partition's manifest.
func (t *Table) noteManifestFileReplaced(d Dir, name string, broker *layout.Broker) {
	if !slices.Contains(broker.PartitionFiles(0), name) {
		return
	}
	written := linux.ModTime(d.FD, name)

	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.partitions[d.Handle]; p != nil {
		if name == bucket.TopicFile {
			p.created = written
			p.noteTopicID()
		}
		p.markDirty()
	}
}

// manifestSnapshot returns what a manifest needs to know about the partition.
func (p *Partition) manifestSnapshot() manifest.Snapshot {
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	entries := slices.Clone(p.segments.entries)
	missing := p.table.damage.missing.in(p.dir)
	s := manifest.Snapshot{
		Broker: p.table.broker, Dir: p.dir, Path: p.path, State: p.state, Files: &p.files, Tiered: p.reason == "",
		Unlisted:  p.awaitsTopicID || p.state.RemovedManually,
		Compacted: p.isCompacted(), Retained: p.cleaner.uploaded, Cleaner: p.table.compaction.cleanerProgress(p), SettledAt: p.settledAt(),
		First: p.firstOffset(), Count: len(entries), Active: p.segments.activeStart(), Segments: manifestSegments(entries, missing),
	}
	if len(entries) > 0 {
		s.Oldest = entries[0].start
	}
	return s
}

// manifestSegments yields the current state of all of a partition's entries, and the missing segments that
// fit before one of them. Its consumer holds no lock.
func manifestSegments(entries []segmentEntry, missing []missingEntry) iter.Seq[manifest.Segment] {
	return func(yield func(manifest.Segment) bool) {
		rest := missing
		free := uint64(0) // the lowest offset that no earlier segment can have
		for i := range entries {
			s := withNext(entries, i).snapshot()
			for ; len(rest) > 0 && rest[0].rec.Start <= s.Start; rest = rest[1:] {
				rec := rest[0].rec
				fits := free <= rec.Start && rec.End < s.Start
				if fits && !yield(manifest.Segment{Start: rec.Start, Next: s.Start, Uploaded: true, Marker: rec}) {
					return
				}
			}

			described := manifest.Segment{
				Start: s.Start, Next: s.Next, Active: s.Active, Empty: s.Empty,
				Uploaded: hasObject(s.State), Marker: s.Record,
			}
			if !yield(described) {
				return
			}
			free = s.Next
			if described.Uploaded {
				free = s.Record.End + 1
			}
		}
	}
}

// settledAt returns the lowest Next of a consistent manifest. The caller holds Table.mu.
func (p *Partition) settledAt() uint64 {
	switch c := &p.cleaner; {
	case p.isCompacted() && (len(c.swaps) > 0 || p.table.damage.unsettles(p)):
		return math.MaxUint64
	case !c.uploaded: // if nothing more is uploaded, the manifest shows what is left
		return 0
	case c.below == 0:
		return p.segments.activeStart()
	default:
		return min(c.below, p.segments.activeStart()) // the broker may have truncated the log
	}
}

// PublishManifest passes the result of [Partition.Manifest] to store, which must return nil only if
// the store has that manifest, or has none if it is nil. The uploads that only earlier manifests
// needed can then be deleted. Only one call may run at a time for a partition.
func (p *Partition) PublishManifest(store func(*bucket.Manifest) error) error {
	p.table.mu.Lock()
	stored := p.cleaner.stored
	retains := p.cleaner.uploaded
	released := p.cleaner.released
	// Until the outcome is known, the new manifest may name any upload.
	p.cleaner.stored.Supersede()
	p.cleaner.released = false
	if retains && p.cleaner.below == 0 {
		p.cleaner.below = p.segments.activeStart()
	}
	first := p.firstOffset()
	p.table.mu.Unlock()
	if retains || released {
		defer p.table.deletions.Reconsider()
	}

	m, err := p.Manifest()
	if err == nil {
		if err := store(m); err != nil {
			return err // the store may have either manifest
		}
		if retains {
			stored = manifest.NewStored(m, first)
		}
	}
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	if retains && p.cleaner.uploaded {
		p.cleaner.stored = stored
	}
	return err
}

// lastManifest is like [Partition.Manifest] for a partition that the broker is removing, and that
// will therefore never settle. It falls back to the stored manifest, and then to the segments that
// are uploaded now. A newer manifest can release the result's uploads at any time, so the caller
// must retain them from before the call. It must not modify the result's slices and maps.
func (p *Partition) lastManifest() (*bucket.Manifest, error) {
	m, err := p.Manifest()
	if !errors.Is(err, manifest.ErrUnsettled) {
		return m, err
	}
	p.table.mu.RLock()
	stored := p.cleaner.stored.Manifest()
	p.table.mu.RUnlock()
	if stored != nil {
		return new(*stored), nil
	}
	return p.table.manifests.Partition(p.manifestSnapshot(), false)
}

// takeUnswapped reports whether the cleaner's current pass has replaced no segment yet. It is true
// at most once in each pass.
func (ct *compactionTracker) takeUnswapped(p *Partition) bool {
	ct.table.mu.Lock()
	defer ct.table.mu.Unlock()
	unswapped := p.cleaner.unswapped
	p.cleaner.unswapped = false
	return unswapped
}

// version returns a consistent manifest of a compacted log, or nil if there is none. unswapped is the
// result of takeUnswapped. The rules of lastManifest apply.
func (ct *compactionTracker) version(p *Partition, unswapped bool) (*bucket.Manifest, error) {
	s := p.manifestSnapshot()
	if unswapped {
		s.Compacted = true
		s.Cleaner.InPass = false
		s.SettledAt = s.Cleaner.Offset // the previous pass has used no later record
	}
	m, err := ct.manifests.Partition(s, true)
	if !errors.Is(err, manifest.ErrUnsettled) {
		return m, err
	}
	ct.table.mu.RLock()
	defer ct.table.mu.RUnlock()
	return p.cleaner.stored.Manifest(), nil
}

// SegmentsInSwap is like [Partition.Segments]. While the log cleaner swaps segments, the result may
// lack offsets below incomplete, which is 0 at all other times.
func (p *Partition) SegmentsInSwap() (segments []Segment, incomplete uint64) {
	p.table.mu.RLock()
	entries := slices.Clone(p.segments.entries)
	for name := range p.cleaner.swaps {
		start, _, _ := segment.ParseBaseOffset(name)
		if i, _ := p.segments.find(start + 1); i < len(entries) {
			incomplete = max(incomplete, entries[i].start)
		}
	}
	p.table.mu.RUnlock()
	return snapshotSegments(entries), incomplete
}

// FirstOffset returns the base offset of the log's first segment, or 0 if there is none. Unlike
// the result of [Partition.Segments], it is also right while the log cleaner swaps that segment, and
// while that segment is missing.
func (p *Partition) FirstOffset() uint64 {
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	return p.firstOffset()
}

// firstOffset is FirstOffset for callers that hold Table.mu.
func (p *Partition) firstOffset() uint64 {
	if len(p.segments.entries) == 0 {
		return 0
	}
	first := p.table.damage.missing.lowest(p.dir, p.segments.entries[0].start)
	for name := range p.cleaner.swaps {
		start, _, _ := segment.ParseBaseOffset(name)
		first = min(first, start)
	}
	return first
}

// retainsForManifest reports whether the stored manifest of a compacted partition may name an
// upload, or may be continued by it.
func (ct *compactionTracker) retainsForManifest(rec marker.Marker) bool {
	ct.table.mu.RLock()
	defer ct.table.mu.RUnlock()
	if len(ct.retaining) == 0 {
		return false
	}
	// A restored or attached directory also has segments of other incarnations.
	reg, _ := ct.registry.Get(rec.Incarnation)
	name, _ := ct.table.broker.Classify(reg.Path)
	for p := range ct.retaining {
		if p.name == name && p.cleaner.stored.Retains(rec, p.state.ID()) {
			return true
		}
	}
	return false
}
