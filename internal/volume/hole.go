package volume

import (
	"errors"
	"io/fs"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/metrics/alert"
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
	p.table.mu.RLock()
	none := len(p.holes) == 0
	p.table.mu.RUnlock()
	if none {
		return nil
	}
	p.scanForHoles()
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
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
	p.table.mu.RLock()
	version := p.segments.version
	p.table.mu.RUnlock()
	names, err := p.fileNames()
	if errors.Is(err, unix.ESTALE) {
		return false // the directory was removed
	}
	if err != nil {
		p.table.log.Warn("cannot check for missing segments; no object of the partition is deleted", "partition", p.Path(), "err", err)
		return true
	}
	p.table.mu.RLock()
	rules := p.table.broker
	path := p.path
	p.table.mu.RUnlock()
	return p.updateHoles(backing.Holes(rules, path, names), time.Now(), version)
}

// fileNames returns the names in the directory that can be a segment or an index.
func (p *Partition) fileNames() ([]string, error) {
	dir, err := p.table.disk.OpenDir(p.dir)
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	var entries []fs.DirEntry
	err = p.table.disk.WithoutSwaps(p.dir, func() (err error) {
		entries, err = linux.Entries(dir)
		return err
	})
	return backing.FileNames(entries), err
}

// updateHoles records the base offsets of the indexes that have no segment, logs the holes that are
// older than holeAge, and reports whether there is any hole. since is the time of the scan, or zero
// at mount. version is the partition's version when the scan began.
func (p *Partition) updateHoles(loneIndexes []uint64, since time.Time, version int) bool {
	now := time.Now()
	var toLog []uint64
	p.table.mu.Lock()
	before := p.holes
	found := p.removed.filter(loneIndexes, version == p.segments.version)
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
		p.table.deletions.Unblock()
	}
	path := p.path
	p.table.mu.Unlock()
	for _, start := range toLog {
		p.table.log.Error("a segment is missing and only its index remains; no object of the partition is deleted from the store until "+
			"the .log or .remote file is restored or the index is removed",
			"segment", join(path, backing.SegmentName(start)), alert.Event())
	}
	return len(found) > 0
}

// forgetHole forgets the hole at a base offset, because its segment has appeared or its index has
// been removed. The caller holds Table.mu.
func (p *Partition) forgetHole(start uint64) {
	if _, ok := p.holes[start]; !ok {
		return
	}
	delete(p.holes, start)
	if len(p.holes) == 0 {
		p.table.deletions.Unblock()
	}
}

// recheckHole calls forgetHole if a removed name is that of an index. The caller holds Table.mu.
func (t *Table) recheckHole(l link) {
	if p := t.partitions[l.dir()]; p != nil && len(p.holes) > 0 {
		if start, suffix, ok := segment.ParseBaseOffset(l.name); ok && suffix == backing.IndexSuffixOf(t.broker) {
			p.forgetHole(start)
		}
	}
}

// takeHoleMarker reports whether a removed name is the index of a former hole whose marker was
// kept. If so, it forgets the marker.
func (t *Table) takeHoleMarker(dir linux.Handle, name string) (start uint64, ok bool) {
	start, suffix, ok := segment.ParseBaseOffset(name)
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.partitions[dir]
	if !ok || p == nil || suffix != backing.IndexSuffixOf(t.broker) {
		return 0, false
	}
	_, holed := p.holes[start]
	_, kept := p.holeMarkers[start]
	if holed || !kept {
		return 0, false
	}
	delete(p.holeMarkers, start)
	return start, true
}

// removedSegments has the base offsets of segments that the broker has removed, and whose indexes
// may remain. Table.mu guards it.
type removedSegments map[uint64]struct{}

// filter drops the removed segments from the base offsets of indexes that have no segment. complete
// is set if no segment has changed since these were listed.
func (r *removedSegments) filter(loneIndexes []uint64, complete bool) []uint64 {
	removed := *r
	if complete {
		*r = nil // keep only the entries whose index still exists
	}
	return slices.DeleteFunc(loneIndexes, func(start uint64) bool {
		_, ok := removed[start]
		if ok {
			r.add(start)
		}
		return ok
	})
}

// add records that the broker has removed a segment, whose index may remain for a while.
func (r *removedSegments) add(start uint64) {
	if *r == nil {
		*r = map[uint64]struct{}{}
	}
	(*r)[start] = struct{}{}
}
