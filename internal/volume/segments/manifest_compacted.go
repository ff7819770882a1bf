package segments

import (
	"errors"
	"math"
	"slices"

	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// The stored manifest is the only description of a compacted log, because the store also has
// segments that the log cleaner has replaced. Two rules keep that description usable:
//
//   - A manifest shows the log of one moment between two swaps. It includes all segments that were
//     sealed at the last swap, since the cleaner may have removed a record in favor of one of theirs.
//   - An upload stays in the store until the stored manifest has the same offsets without it.

// ErrUnsettled means that a compacted partition has no consistent manifest now, because the log
// cleaner is swapping segments or its results are not uploaded yet. The stored manifest stays valid.
var ErrUnsettled = errors.New("the log cleaner's changes are not uploaded yet")

// storedManifest describes the manifest of a compacted partition that is in the store.
type storedManifest struct {
	manifest *storefmt.Manifest     // nil if there is none, or this process has not stored it
	next     uint64                 // its Next
	uploads  map[uploadKey]struct{} // the uploads that it names
	// current is set if the store has no other manifest of the partition, and none is on its way.
	current bool
}

// setUploadedCompacted sets p.cleaner.uploaded. The caller holds v.mu exclusively.
func (p *Partition) setUploadedCompacted(uploaded bool) {
	v := p.v
	if uploaded = uploaded && v.partitions[p.dir] == p; uploaded == p.cleaner.uploaded {
		return
	}
	p.cleaner.uploaded = uploaded
	p.cleaner.stored = storedManifest{}
	p.cleaner.released = !uploaded
	if !uploaded {
		delete(v.retaining, p)
		return
	}
	if v.retaining == nil {
		v.retaining = map[*Partition]struct{}{}
	}
	v.retaining[p] = struct{}{}
}

// settledAt returns the lowest Next of a consistent manifest. The caller holds v.mu.
func (p *Partition) settledAt() uint64 {
	switch c := &p.cleaner; {
	case len(c.swaps) > 0 && p.isCompacted():
		return math.MaxUint64
	case !c.uploaded: // if nothing more is uploaded, the manifest shows what is left
		return 0
	case c.below == 0:
		return p.activeStart()
	default:
		return min(c.below, p.activeStart()) // the broker may have truncated the log
	}
}

// PublishManifest passes the result of [Partition.Manifest] to store, which must return nil only if
// the store has that manifest, or has none if it is nil. The uploads that only earlier manifests
// needed can then be deleted. Only one call may run at a time for a partition.
func (p *Partition) PublishManifest(store func(*storefmt.Manifest) error) error {
	v := p.v
	v.mu.Lock()
	stored := p.cleaner.stored
	retains := p.cleaner.uploaded
	released := p.cleaner.released
	// Until the outcome is known, the new manifest may name any upload.
	p.cleaner.stored.current, p.cleaner.released = false, false
	if retains && p.cleaner.below == 0 {
		p.cleaner.below = p.activeStart()
	}
	first := p.firstOffset()
	v.mu.Unlock()
	if retains || released {
		defer v.deletions.Reconsider()
	}

	m, err := p.Manifest()
	if err == nil {
		if err := store(m); err != nil {
			return err // the store may have either manifest
		}
		if retains {
			stored = newStoredManifest(m, first)
		}
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if retains && p.cleaner.uploaded {
		p.cleaner.stored = stored
	}
	return err
}

// newStoredManifest describes m, which is nil if the log that begins at first has no uploads.
func newStoredManifest(m *storefmt.Manifest, first uint64) storedManifest {
	if m == nil {
		return storedManifest{next: first, current: true}
	}
	s := storedManifest{manifest: m, next: m.Next, uploads: make(map[uploadKey]struct{}, len(m.Records)), current: true}
	for _, rec := range m.Records {
		s.uploads[keyOf(rec)] = struct{}{}
	}
	return s
}

// lastManifest is like [Partition.Manifest] for a partition that the broker is removing, and that
// will therefore never settle. It falls back to the stored manifest, and then to the segments that
// are uploaded now. A newer manifest can release the result's uploads at any time, so the caller
// must retain them from before the call. It must not modify the result's slices and maps.
func (p *Partition) lastManifest() (*storefmt.Manifest, error) {
	m, err := p.Manifest()
	if !errors.Is(err, ErrUnsettled) {
		return m, err
	}
	p.v.mu.RLock()
	stored := p.cleaner.stored.manifest
	p.v.mu.RUnlock()
	if stored != nil {
		return new(*stored), nil
	}
	return p.manifest(false)
}

// SegmentsInSwap is like [Partition.Segments]. While the log cleaner swaps segments, the result may
// lack offsets below incomplete, which is 0 at all other times.
func (p *Partition) SegmentsInSwap() (segments []Segment, incomplete uint64) {
	p.v.mu.RLock()
	entries := slices.Clone(p.segments)
	for name := range p.cleaner.swaps {
		start, _, _ := segment.ParseStem(name)
		if i, _ := p.find(start + 1); i < len(entries) {
			incomplete = max(incomplete, entries[i].start)
		}
	}
	p.v.mu.RUnlock()
	return snapshotSegments(entries), incomplete
}

// FirstOffset returns the base offset of the log's first segment, or 0 if there is none. Unlike
// the result of [Partition.Segments], it is also right while the log cleaner swaps that segment.
func (p *Partition) FirstOffset() uint64 {
	p.v.mu.RLock()
	defer p.v.mu.RUnlock()
	return p.firstOffset()
}

// firstOffset is FirstOffset for callers that hold v.mu.
func (p *Partition) firstOffset() uint64 {
	if len(p.segments) == 0 {
		return 0
	}
	first := p.segments[0].start
	for name := range p.cleaner.swaps {
		start, _, _ := segment.ParseStem(name)
		first = min(first, start)
	}
	return first
}

// manifestRetainer returns the retainer of the volume's compacted partitions.
func manifestRetainer(v *Volume) deletion.Retainer {
	return func(rec marker.Record) bool { return retainsForManifest(v, rec) }
}

// retainsForManifest reports whether the stored manifest of a compacted partition may name an
// upload, or may be continued by it.
func retainsForManifest(v *Volume, rec marker.Record) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if len(v.retaining) == 0 {
		return false
	}
	// A restored or attached directory also has segments of other incarnations.
	reg, _ := v.registry.Get(rec.Incarnation)
	name, _ := v.broker.Classify(reg.Path)
	for p := range v.retaining {
		if p.name != name {
			continue
		}
		stored := &p.cleaner.stored
		_, named := stored.uploads[keyOf(rec)]
		if named || !stored.current || rec.Start >= stored.next && rec.Incarnation == p.state.ID() {
			return true
		}
	}
	return false
}
