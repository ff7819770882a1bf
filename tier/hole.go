package tier

import (
	"errors"
	"io/fs"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/deletion"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// A hole is a segment that went without its broker: its index is there, and
// neither the segment nor a marker of it. While a partition has one, its tombstones
// wait: what they name may be the only copy of what is missing.

// holeAge is how old a hole is before it is one that people are told of. Brokers
// rename a segment and then its index: for a moment every deletion looks like a hole.
const holeAge = time.Second

// hole is one that was seen.
type hole struct {
	since  time.Time // zero: at boot, when no broker is at work
	logged bool
}

func (h hole) confirmed(now time.Time) bool { return now.Sub(h.since) >= holeAge }

// Holes lists the start offsets of the partition's holes, ascending, as they are
// now. A partition in which none was seen costs nothing.
func (p *Partition) Holes() []uint64 {
	p.v.mu.RLock()
	none := len(p.holes) == 0
	p.v.mu.RUnlock()
	if none {
		return nil
	}
	p.scanForHoles()
	p.v.mu.RLock()
	defer p.v.mu.RUnlock()
	var out []uint64
	for start, h := range p.holes {
		if h.confirmed(time.Now()) {
			out = append(out, start)
		}
	}
	slices.Sort(out)
	return out
}

// scanForHoles looks at the partition's directory and reports whether it has a hole; one
// that cannot be read may have.
func (p *Partition) scanForHoles() bool {
	v := p.v
	v.mu.RLock()
	version := p.version
	v.mu.RUnlock()
	names, err := p.fileNames()
	if errors.Is(err, unix.ESTALE) {
		return false // the directory is gone
	}
	if err != nil {
		v.log.Warn("cannot check for missing segments; no object of the partition is deleted", "partition", p.Path(), "err", err)
		return true
	}
	v.mu.RLock()
	rules, path := v.broker, p.path
	v.mu.RUnlock()
	return p.updateHoles(source.Holes(rules, path, names), time.Now(), version)
}

// fileNames lists the names in the directory that matter for finding holes.
func (p *Partition) fileNames() ([]string, error) {
	v := p.v
	dir, err := v.openDir(p.dir)
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	var entries []fs.DirEntry
	err = v.withoutSwaps(p.dir, func() (err error) {
		entries, err = sys.Entries(dir)
		return err
	})
	return source.FileNames(entries), err
}

// updateHoles takes over which indexes stand alone, tells people of the holes that are
// not there for a moment only, and reports whether there is any. since is the time of
// the look, zero at boot; version is the partition's when it began.
func (p *Partition) updateHoles(loneIndexes []uint64, since time.Time, version int) bool {
	v := p.v
	now := time.Now()
	var toLog []uint64
	v.mu.Lock()
	before := p.holes
	found := p.withoutRemoved(loneIndexes, version)
	p.holes = make(map[uint64]hole, len(found))
	for _, start := range found {
		h, known := before[start]
		if !known {
			h.since = since
		}
		if h.confirmed(now) && !h.logged {
			h.logged = true
			toLog = append(toLog, start)
		}
		p.holes[start] = h
	}
	if len(before) > 0 && len(found) == 0 {
		v.deletions.Unblock()
	}
	path := p.path
	v.mu.Unlock()
	for _, start := range toLog {
		v.log.Error("a segment is missing and only its index remains; no object of the partition is deleted from the store until "+
			"the .log or .remote file is restored or the index is removed",
			"segment", join(path, source.SegmentName(start)))
	}
	return len(found) > 0
}

// withoutRemoved leaves out the segments that the broker took away itself. The caller
// holds v.mu.
func (p *Partition) withoutRemoved(loneIndexes []uint64, version int) []uint64 {
	removed := p.removed
	if version == p.version {
		p.removed = nil // an index that is gone too needs no explanation any more
	}
	return slices.DeleteFunc(loneIndexes, func(start uint64) bool {
		_, ok := removed[start]
		if ok {
			p.noteRemoved(start)
		}
		return ok
	})
}

// noteRemoved remembers that the broker took a segment away: its index may stay for a while. The caller holds v.mu.
func (p *Partition) noteRemoved(start uint64) {
	if p.removed == nil {
		p.removed = map[uint64]struct{}{}
	}
	p.removed[start] = struct{}{}
}

// forgetHole notes that a name of the partition came or went: a hole of that start may
// be none any more. The caller holds v.mu.
func (p *Partition) forgetHole(start uint64) {
	if _, ok := p.holes[start]; !ok {
		return
	}
	delete(p.holes, start)
	if len(p.holes) == 0 {
		p.v.deletions.Unblock()
	}
}

// recheckHole is forgetHole for a name in a directory: nothing happens unless it is an index. The caller holds v.mu.
func (v *Volume) recheckHole(l link) {
	if p := v.partitions[l.dir]; p != nil && len(p.holes) > 0 {
		if start, suffix, ok := segment.ParseStem(l.name); ok && suffix == source.IndexSuffixOf(v.broker) {
			p.forgetHole(start)
		}
	}
}

// blockDeletionsForHoles notes the partitions that have holes, of those in which some are
// known or that tombstones name, or may name.
func (v *Volume) blockDeletionsForHoles(u *deletion.Usage, candidates []marker.Record) {
	wanted := map[marker.Incarnation]bool{}
	for _, rec := range candidates {
		wanted[rec.Incarnation] = true
	}
	toScan := map[*Partition]marker.Incarnation{}
	if v.Unread() > 0 { // any of the tombstones may name what is still to be read
		u.BlockAll()
	}
	v.mu.RLock()
	for _, p := range v.partitions {
		inc := p.state.ID()
		if p.stateUnreadable || !inc.IsZero() && (wanted[inc] || len(p.holes) > 0) {
			toScan[p] = inc
		}
	}
	v.mu.RUnlock()
	for p, inc := range toScan {
		if p.scanForHoles() {
			u.Block(inc)
		}
	}
}

// findHoles enters the holes of one directory into the catalog.
func (s *dirScan) findHoles(d Dir, path string, names []string) {
	if found := source.Holes(s.v.Layout(), path, names); len(found) > 0 {
		s.addHoles(s.v.ensurePartition(d, path), d, found)
	}
}

// addHoles enters a partition's holes. A tombstone tells that the broker took a
// segment away, unless the record of another upload is there still. The record of one
// that went otherwise stays beside the index: it is all that says where the bytes are.
func (s *dirScan) addHoles(p *Partition, d Dir, loneIndexes []uint64) {
	if inc := p.state.ID(); !inc.IsZero() {
		for _, start := range loneIndexes {
			if s.deletedSegments[segmentKey{inc, start}] && !s.hasLiveLeftover(d, start) {
				p.noteRemoved(start)
			}
		}
	}
	p.updateHoles(loneIndexes, s.holesSince, p.version)
	s.leftovers = slices.DeleteFunc(s.leftovers, func(l leftover) bool {
		start, _, ok := segment.ParseStem(l.name)
		_, holed := p.holes[start]
		if !ok || !holed || !l.belongsTo(d, start) {
			return false
		}
		s.addReference(l.rec)
		s.mu.Lock()
		s.holeUploads[keyOf(l.rec)] = true
		s.mu.Unlock()
		if p.holeMarkers == nil {
			p.holeMarkers = map[uint64]struct{}{}
		}
		p.holeMarkers[start] = struct{}{}
		return true
	})
}

// hasLiveLeftover reports whether a record stands where a segment was, of an upload that has
// no tombstone.
func (s *dirScan) hasLiveLeftover(d Dir, start uint64) bool {
	return slices.ContainsFunc(s.leftovers, func(l leftover) bool { return l.belongsTo(d, start) && !s.tombstoned[keyOf(l.rec)] })
}

// belongsTo reports whether the record stands where a segment was.
func (l leftover) belongsTo(d Dir, start uint64) bool {
	return l.dir == d.Handle && l.name == source.UploadedName(source.SegmentName(start))
}

// tombstoneHoleMarker ends the record that was kept beside a hole: the broker took the name
// away, and that was the index: it knows of no such segment.
func (v *Volume) tombstoneHoleMarker(d Dir, name string) {
	start, suffix, ok := segment.ParseStem(name)
	v.mu.Lock()
	if p := v.partitions[d.Handle]; ok && p != nil && suffix == source.IndexSuffixOf(v.broker) {
		_, holed := p.holes[start]
		_, ok = p.holeMarkers[start]
		if ok = ok && !holed; ok {
			delete(p.holeMarkers, start)
		}
	} else {
		ok = false
	}
	v.mu.Unlock()
	if !ok {
		return
	}
	if err := v.tombstoneLeftover(d.FD, source.UploadedName(source.SegmentName(start))); err != nil && !errors.Is(err, unix.ENOENT) {
		v.log.Error("cannot remove the marker of a deleted segment; it remains until the next mount", "segment", source.SegmentName(start), "err", err)
	}
}

// segmentKey is a segment in one life of its partition.
type segmentKey struct {
	inc   marker.Incarnation
	start uint64
}
