package volume

import (
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/volume/deletion"
)

// These methods relate a file to the segment table. Most take the file's lock and then the table's.

// Release releases the reference that Lookup, Create, Link or FileOf took.
func (f *File) Release() {
	f.table.mu.Lock()
	defer f.table.mu.Unlock()
	f.refs--
	f.table.dropIfUnused(f)
}

// OnlySentBy reports whether the file is a remote segment that thread tid sends to the broker's
// clients, and that will not be written. A broker appends only to its last segment, so the result
// stays valid until the file is truncated, is opened for writing again, or loses the segments after
// it. Package fs uses it to grant attribute leases.
func (f *File) OnlySentBy(tid uint32) bool {
	f.mu.RLock()
	sole := f.state == Remote && len(f.links) == 1 && f.writers.Load() == 1
	name, _ := f.primaryLink()
	f.mu.RUnlock()
	start, isSegment := backing.SegmentBaseOffset(name.name)
	if !sole || !isSegment {
		return false
	}
	hasSuccessor := len(f.table.partitionByDir(name.dir()).filesAfter(start, 1)) > 0
	return hasSuccessor && f.table.cold.ServesClients(tid)
}

// Moving reports whether the file is a segment of a partition that is moving here. See
// [Partition.Moving].
func (f *File) Moving() bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	f.table.mu.RLock()
	defer f.table.mu.RUnlock()
	for _, l := range f.links {
		if p := f.table.partitions[l.dir()]; p != nil && p.isMovingLocked() {
			if _, ok := backing.SegmentBaseOffset(l.name); ok {
				return true
			}
		}
	}
	return false
}

// fileChanged updates the tallies and prefixes of the partitions that contain a changed file, and
// notifies the watches.
func (t *Table) fileChanged(f *File) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	t.fileChangedLocked(f)
}

// fileChangedLocked is fileChanged for callers that hold the file's lock.
func (t *Table) fileChangedLocked(f *File) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, l := range f.links {
		p := t.partitions[l.dir()]
		if p == nil {
			continue
		}
		if start, ok := backing.SegmentBaseOffset(l.name); ok {
			if i, ok := p.segments.find(start); ok {
				if p.segments.entries[i].file == f {
					p.segments.updateTally(i)
				}
				p.segments.shortenPrefixes(i, f.state)
			}
		}
		p.markDirty()
	}
}

// snapshot returns the segment's current state. The caller holds no lock.
func (n entryWithNext) snapshot() Segment {
	s := Segment{File: n.file, Start: n.start, Next: n.next, Active: n.active}
	n.file.mu.RLock()
	defer n.file.mu.RUnlock()
	s.State, s.Record, s.Empty = n.file.state, *n.file.rec, !n.active && n.isEmpty()
	return s
}

// addUsage records the upload that the file references. A quarantined file may need any upload, so
// it blocks the deletions of every partition in which it has a name.
func (f *File) addUsage(u *deletion.Usage) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.hasMarker() && (len(f.links) > 0 || f.opens.Load() > 0) {
		u.Reference(*f.rec)
	}
	if f.state != Quarantined {
		return
	}
	f.table.mu.RLock()
	defer f.table.mu.RUnlock()
	for _, l := range f.links {
		if p := f.table.partitions[l.dir()]; p != nil {
			u.Block(p.state.ID())
		} else {
			u.BlockAll()
		}
	}
}

// A startupRole classifies a file by what its use says about a broker's startup.
type startupRole uint8

const (
	noStartupRole    startupRole = iota
	partitionSidecar             // an index or snapshot of an ordinary partition
	firstSegment                 // a segment of a partition that the broker uses before it loads the others
	laterSegment                 // every other segment
)

func (f *File) startupRole() startupRole {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.startupRoleLocked()
}

// startupRoleLocked is startupRole for a caller that holds the file's lock.
func (f *File) startupRoleLocked() startupRole {
	role := noStartupRole
	for _, l := range f.links {
		_, segment := backing.SegmentBaseOffset(l.name)
		switch first := f.table.usedFirst(l.dir()); {
		case segment && first:
			role = max(role, firstSegment)
		case segment:
			return laterSegment
		case !first:
			role = max(role, partitionSidecar)
		}
	}
	return role
}

// isFresh reports whether a file is in a directory that was seeded since the broker started.
func (su *Startups) isFresh(f *File) bool {
	if !su.tracker.AnyFresh() {
		return false
	}
	f.mu.RLock()
	defer f.mu.RUnlock()
	return su.tracker.IsFresh(dirsOf(f.links))
}

// mayTakeReference reports whether an evicted segment may get a new reference, which it may not if
// the broker is deleting its directory. Until a manifest names a reference, a restore cannot tell
// it from that of a new replica.
func (ms *markerSteps) mayTakeReference(f *File) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	ms.table.mu.RLock()
	defer ms.table.mu.RUnlock()
	for _, l := range f.links {
		if p := ms.table.partitions[l.dir()]; p == nil || p.reason != layout.Deleted {
			return true
		}
	}
	return false
}
