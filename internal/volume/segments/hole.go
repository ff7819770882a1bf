package segments

import (
	"errors"
	"io/fs"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/base/alert"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// A hole is a segment that disappeared without the broker deleting it. Its index exists, but
// neither N.log nor N.remote does. The deletions of a partition with a hole are suspended, because
// a tombstone may refer to the only copy of the missing data.

// holeAge is how long a hole must exist before it is reported. A broker renames a segment before
// its index, so every deletion briefly looks like a hole.
const holeAge = time.Second

// hole is the state of a detected hole.
type hole struct {
	since  time.Time // when it was first seen; zero if that was at mount, with no broker running
	logged bool
}

func (h hole) confirmed(now time.Time) bool { return now.Sub(h.since) >= holeAge }

// Holes returns the base offsets of the partition's missing segments in ascending order. It reads
// the directory again, unless the partition has no known hole.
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

// scanForHoles reads the partition's directory, and reports whether the partition has a hole. It
// returns true if the directory cannot be read.
func (p *Partition) scanForHoles() bool {
	v := p.v
	v.mu.RLock()
	version := p.version
	v.mu.RUnlock()
	names, err := p.fileNames()
	if errors.Is(err, unix.ESTALE) {
		return false // the directory was removed
	}
	if err != nil {
		v.log.Warn("cannot check for missing segments; no object of the partition is deleted", "partition", p.Path(), "err", err)
		return true
	}
	v.mu.RLock()
	rules := v.broker
	path := p.path
	v.mu.RUnlock()
	return p.updateHoles(backing.Holes(rules, path, names), time.Now(), version)
}

// fileNames returns the names in the directory that can be a segment or an index.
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
	return backing.FileNames(entries), err
}

// updateHoles records the base offsets of the indexes that have no segment, logs the holes that are
// older than holeAge, and reports whether there is any hole. since is the time of the scan, or zero
// at mount. version is the partition's version when the scan began.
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
			"segment", join(path, backing.SegmentName(start)), alert.Event())
	}
	return len(found) > 0
}

// withoutRemoved filters out the segments that the broker itself has removed. The caller holds
// v.mu.
func (p *Partition) withoutRemoved(loneIndexes []uint64, version int) []uint64 {
	removed := p.removed
	if version == p.version {
		p.removed = nil // keep only the entries whose index still exists
	}
	return slices.DeleteFunc(loneIndexes, func(start uint64) bool {
		_, ok := removed[start]
		if ok {
			p.noteRemoved(start)
		}
		return ok
	})
}

// noteRemoved records that the broker has removed a segment, whose index may remain for a while.
// The caller holds v.mu.
func (p *Partition) noteRemoved(start uint64) {
	if p.removed == nil {
		p.removed = map[uint64]struct{}{}
	}
	p.removed[start] = struct{}{}
}

// forgetHole forgets the hole at a base offset, because its segment has appeared or its index has
// been removed. The caller holds v.mu.
func (p *Partition) forgetHole(start uint64) {
	if _, ok := p.holes[start]; !ok {
		return
	}
	delete(p.holes, start)
	if len(p.holes) == 0 {
		p.v.deletions.Unblock()
	}
}

// recheckHole calls forgetHole if a removed name is that of an index. The caller holds v.mu.
func (v *Volume) recheckHole(l link) {
	if p := v.partitions[l.dir]; p != nil && len(p.holes) > 0 {
		if start, suffix, ok := segment.ParseStem(l.name); ok && suffix == backing.IndexSuffixOf(v.broker) {
			p.forgetHole(start)
		}
	}
}

// blockDeletionsForHoles blocks the deletions of partitions that have holes. It scans the
// partitions that have known holes, or whose incarnation is a candidate or unknown.
func (v *Volume) blockDeletionsForHoles(u *deletion.Usage, candidates []marker.Incarnation) {
	wanted := map[marker.Incarnation]bool{}
	for _, inc := range candidates {
		wanted[inc] = true
	}
	toScan := map[*Partition]marker.Incarnation{}
	if v.Unread() > 0 { // Any tombstone may belong to a directory that is not scanned yet.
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

// findHoles adds the holes of one directory to the catalog.
func (s *dirScan) findHoles(d Dir, path string, names []string) {
	if found := backing.Holes(s.v.Layout(), path, names); len(found) > 0 {
		s.addHoles(s.v.ensurePartition(d, path), d, found)
	}
}

// addHoles records the holes of a partition. A tombstone shows that the broker deleted the segment,
// unless the marker of another upload is still there. The marker of a hole stays next to the index,
// because nothing else locates the segment's data.
//
// Attached segments have other incarnations than their directory, and only its markers say which.
// The path in the registry does not, because an earlier topic may have had the same name.
func (s *dirScan) addHoles(p *Partition, d Dir, loneIndexes []uint64) {
	for _, start := range loneIndexes {
		deleted := func(inc marker.Incarnation) bool { return s.deletedSegments[segmentKey{inc, start}] }
		if (deleted(p.state.ID()) || slices.ContainsFunc(s.incarnations, deleted)) && !s.hasLiveLeftover(d, start) {
			p.noteRemoved(start)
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

// hasLiveLeftover reports whether a missing segment has left a marker whose upload has no
// tombstone.
func (s *dirScan) hasLiveLeftover(d Dir, start uint64) bool {
	return slices.ContainsFunc(s.leftovers, func(l leftover) bool { return l.belongsTo(d, start) && !s.tombstoned[keyOf(l.rec)] })
}

// belongsTo reports whether the leftover is the N.uploaded of the segment with this base offset.
func (l leftover) belongsTo(d Dir, start uint64) bool {
	return l.dir == d.Handle && l.name == backing.UploadedName(backing.SegmentName(start))
}

// tombstoneHoleMarker is called after the broker has removed a name. If that was the index of a
// hole, the broker no longer knows the segment, and the marker that was kept for the hole becomes a
// tombstone.
func (v *Volume) tombstoneHoleMarker(d Dir, name string) {
	start, suffix, ok := segment.ParseStem(name)
	v.mu.Lock()
	if p := v.partitions[d.Handle]; ok && p != nil && suffix == backing.IndexSuffixOf(v.broker) {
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
	if err := v.tombstoneLeftover(d.FD, backing.UploadedName(backing.SegmentName(start))); err != nil && !errors.Is(err, unix.ENOENT) {
		v.log.Error("cannot remove the marker of a deleted segment; it remains until the next mount", "segment", backing.SegmentName(start), "err", err)
	}
}

// segmentKey identifies a segment within one incarnation of its partition.
type segmentKey struct {
	inc   marker.Incarnation
	start uint64
}
