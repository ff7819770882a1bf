package volume

import (
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/marker"
)

// segmentKey identifies a segment within one incarnation of its partition.
type segmentKey struct {
	inc   marker.Incarnation
	start uint64
}

// findHoles adds the holes of one directory to the segment table.
func (s *dirScan) findHoles(d Dir, path string, names []string) {
	if found := backing.Holes(s.table.Broker(), path, names); len(found) > 0 {
		s.addHoles(s.table.ensurePartition(d, path), d, found)
	}
}

// recoverMissing takes the markers of missing segments out of the leftovers, and returns their base offsets.
func (s *dirScan) recoverMissing(d Dir, path string) (starts []uint64) {
	s.leftovers = slices.DeleteFunc(s.leftovers, func(l leftover) bool {
		damage := backing.ReadDamage(d.FD, backing.SegmentName(l.rec.Start))
		if !l.belongsTo(d, l.rec.Start) || !damage.IsRemoval() || !s.table.isRegistered(l.rec) {
			return false
		}
		s.addMissing(s.table.ensurePartition(d, path), missingEntry{rec: l.rec, skipped: damage == backing.RemovedAndSkipped})
		starts = append(starts, l.rec.Start)
		return true
	})
	return starts
}

// findUnmountedRemovals turns the leftovers of segments that an operator has removed without the mount into
// missing segments. starts has the base offsets of all that the broker knows in the directory.
func (s *dirScan) findUnmountedRemovals(d Dir, starts []uint64) {
	p := s.table.loadedPartition(d.Handle)
	if len(s.leftovers) == 0 || p == nil || !p.expectsRenames() {
		return
	}

	s.leftovers = slices.DeleteFunc(s.leftovers, func(l leftover) bool {
		name := backing.SegmentName(l.rec.Start)
		position, isBrokers := slices.BinarySearch(starts, l.rec.Start)
		isLive := l.belongsTo(d, l.rec.Start) && !s.tombstoned[keyOf(l.rec)] && s.table.isRegistered(l.rec)
		if isBrokers || !isLive || backing.ReadDamage(d.FD, name) == backing.KeepLocal {
			return false
		}

		// Kafka deletes an index with its segment. Without it, the neighbors must show that neither the
		// cleaner nor a truncation has come by.
		hasIndex, _ := linux.Exists(d.FD, segment.FormatBaseOffset(l.rec.Start)+bucket.IndexSuffix)
		e := evidence{rec: l.rec, origin: backing.Removed}
		isGap := position > 0 && s.damage.collectPlace(p, l.rec.Start, &e) == nil && !e.newFirst && e.objectMayReturn()
		if !hasIndex && !isGap {
			return false
		}

		s.damage.recordAt(newLink(d.Handle, name), backing.Removed)
		s.addMissing(p, missingEntry{rec: l.rec})
		return true
	})
}

// addMissing adds a missing segment. Its marker locates the data, so its index is no hole.
func (s *dirScan) addMissing(p *Partition, e missingEntry) {
	s.addReference(e.rec)
	s.mu.Lock()
	s.holeUploads[keyOf(e.rec)] = true
	s.mu.Unlock()

	s.damage.missing.add(p.dir, e)
	p.removed.add(e.rec.Start)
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
			p.removed.add(start)
		}
	}
	s.table.mu.RLock() // after a takeover, the broker may be syncing the active segment
	version := p.segments.version
	s.table.mu.RUnlock()
	p.updateHoles(loneIndexes, s.holesSince, version)
	s.leftovers = slices.DeleteFunc(s.leftovers, func(l leftover) bool {
		start, _, ok := segment.ParseBaseOffset(l.name)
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
	return slices.ContainsFunc(s.leftovers, func(l leftover) bool {
		return l.belongsTo(d, start) && !s.tombstoned[keyOf(l.rec)]
	})
}

// belongsTo reports whether the leftover is the N.uploaded of the segment with this base offset.
func (l leftover) belongsTo(d Dir, start uint64) bool {
	return l.dir == d.Handle && l.name == backing.UploadedName(backing.SegmentName(start))
}
