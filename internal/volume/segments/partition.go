package segments

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
)

// A Partition is a directory that contains segments. Its methods may be called in parallel, and
// their results may be outdated as soon as they return.
type Partition struct {
	v   *Volume
	dir handle.Handle

	saving sync.Mutex // held while the state file, .tierfs-partition, is written
	// The prefetches of the oldest record and of a timestamp have separate backoffs, so that a
	// consumer that reads one partition from its start does not delay consumers of all partitions.
	oldestBackoff, timeBackoff prefetchBackoff
	// hasLookups is set if a segment may have a start file for an open transaction.
	hasLookups atomic.Bool

	// v.mu guards the fields below.
	path            string // relative to the volume's root
	name            layout.Partition
	reason          layout.Reason // why the partition is not tiered, or "" if it is
	state           backing.PartitionState
	stateUnreadable bool           // the state file cannot be read, so state is unknown
	awaitsTopicID   bool           // see reasonNoTopicID
	scanning        bool           // the directory is being scanned, and is not published yet
	segments        []segmentEntry // sorted by base offset
	// prefixes has the lengths of the uploaded prefix and the remote prefix of segments, which
	// scans can skip. version counts the changes that may have invalidated a prefix.
	prefixes    [2]int
	version     int
	tally       Tally               // totals of the remote segments
	hasEmpty    bool                // a segment has been found empty
	holes       map[uint64]hole     // by base offset
	holeMarkers map[uint64]struct{} // the holes whose marker the scan has kept
	removed     map[uint64]struct{} // segments that the broker has removed, whose indexes may remain
	cleaner     cleanerState
}

type segmentEntry struct {
	start     uint64
	file      *File
	addedTick int64 // the tick at which the segment was added, which sealed the previous segment
	// empty is the file's change counter, plus 1, when the segment was last found to be sealed and
	// empty. unverified is the same for the last failed verification. 0 means never.
	empty, unverified int64
	tallied           tallyEntry
}

// tallyEntry is the contribution of one segment to its partition's tally.
type tallyEntry struct {
	size         int64  // in bytes; 0 if the segment is not remote, and so not in the tally
	stored       int64  // the size of its object
	end          uint64 // the segment's last offset
	hasChecksums bool   // the marker has marker.FlagSums
	// shared is set if the marker has marker.FlagShared.
	shared    bool
	encrypted bool
}

// isEmpty reports whether a sealed segment was found empty, and has not changed since.
func (e segmentEntry) isEmpty() bool { return e.empty != 0 && e.empty == e.file.Changes()+1 }

// countsAsUploaded is [Segment.Held] for an entry of the catalog.
func (e segmentEntry) countsAsUploaded() bool { return hasObject(e.file.State()) || e.isEmpty() }

// Segment is a snapshot of one segment of a partition.
type Segment struct {
	File  *File
	Start uint64
	// Next is the base offset of the next segment. The active segment has no next segment.
	Next   uint64
	Active bool
	State  State
	Record marker.Record // the marker; valid unless State is Local or Quarantined
	// Empty is set if the segment is sealed and has no data, so that there is nothing to upload or
	// evict.
	Empty bool
}

// Name returns the segment's file name as the broker sees it.
func (s Segment) Name() string { return backing.SegmentName(s.Start) }

// Held reports whether the segment counts as uploaded, because an object has its data or because it
// is empty.
func (s Segment) Held() bool { return hasObject(s.State) || s.Empty }

func hasObject(s State) bool { return s != Local && s != Quarantined }

// Path returns the partition's directory relative to the volume's root.
func (p *Partition) Path() string {
	p.v.mu.RLock()
	defer p.v.mu.RUnlock()
	return p.path
}

// Name returns the partition's topic and number as the broker names them.
func (p *Partition) Name() layout.Partition {
	p.v.mu.RLock()
	defer p.v.mu.RUnlock()
	return p.name
}

// Reason returns why the partition is not uploaded, or "" if it is. See also [Partition.ReasonLocal].
func (p *Partition) Reason() layout.Reason {
	p.v.mu.RLock()
	defer p.v.mu.RUnlock()
	return p.reason
}

// isTieringOff reports whether an operator has turned tiering off for the partition.
func (p *Partition) isTieringOff() bool {
	p.v.mu.RLock()
	defer p.v.mu.RUnlock()
	return p.state.Never == ReasonLeft
}

// Segments returns the partition's segments in ascending order.
func (p *Partition) Segments() []Segment {
	p.v.mu.RLock()
	entries := slices.Clone(p.segments)
	p.v.mu.RUnlock()
	return snapshotSegments(entries)
}

// snapshotSegments returns snapshots of the given entries, which must be the last ones of a
// partition.
func snapshotSegments(entries []segmentEntry) []Segment {
	out := make([]Segment, len(entries))
	for i, e := range entries {
		n := entryWithNext{segmentEntry: e, active: i == len(entries)-1}
		if !n.active {
			n.next = entries[i+1].start
		}
		out[i] = n.snapshot()
	}
	return out
}

// entryWithNext is an entry of the catalog, together with the facts that depend on the next entry.
type entryWithNext struct {
	segmentEntry
	active bool
	next   uint64 // the base offset of the next segment; 0 for the active segment
}

// snapshot returns the segment's current state. The caller holds no lock.
func (n entryWithNext) snapshot() Segment {
	s := Segment{File: n.file, Start: n.start, Next: n.next, Active: n.active}
	n.file.mu.RLock()
	defer n.file.mu.RUnlock()
	s.State, s.Record, s.Empty = n.file.state, n.file.rec, !n.active && n.isEmpty()
	return s
}

// find returns the index at which a base offset is or would be inserted, and whether it exists. The
// caller holds v.mu.
func (p *Partition) find(start uint64) (int, bool) {
	return slices.BinarySearchFunc(p.segments, start, func(e segmentEntry, s uint64) int { return cmp.Compare(e.start, s) })
}

// withEntry calls use with the catalog's entry of a segment, if the entry still exists. use runs
// under v.mu and may change the entry.
func (p *Partition) withEntry(s Segment, use func(e *segmentEntry)) {
	p.v.mu.Lock()
	defer p.v.mu.Unlock()
	if i, ok := p.find(s.Start); ok && p.segments[i].file == s.File {
		use(&p.segments[i])
	}
}

// failedVerification reports whether a segment has failed verification at this value of its change
// counter.
func (p *Partition) failedVerification(s Segment, changes int64) (yes bool) {
	p.withEntry(s, func(e *segmentEntry) { yes = e.unverified == changes+1 })
	return yes
}

// setSegment makes f the segment at a base offset. The caller holds v.mu and the file's lock.
func (p *Partition) setSegment(start uint64, f *File) {
	i, ok := p.find(start)
	switch {
	case !ok:
		p.addToTally(i-1, -1)
		p.segments = slices.Insert(p.segments, i, segmentEntry{start: start, file: f, addedTick: p.nextTick()})
		p.addToTally(i-1, 1)
	case p.segments[i].file != f:
		p.addToTally(i, -1)
		p.segments[i] = segmentEntry{start: start, file: f, addedTick: p.nextTick()}
	}
	p.updateTally(i)
	delete(p.removed, start)
	delete(p.holeMarkers, start)
	p.shortenPrefixes(i, Local)
	p.markDirty()
}

// nextTick returns the tick for a segment that is added now. A segment that the scan finds gets the
// first tick, because it existed before the mount. The caller holds v.mu.
func (p *Partition) nextTick() int64 {
	if p.scanning {
		return p.v.writeback.clock.first
	}
	return p.v.writeback.clock.next()
}

// removeSegment removes the segment at a base offset from the catalog, if that segment is f.
func (p *Partition) removeSegment(start uint64, f *File) {
	if i, ok := p.find(start); ok && p.segments[i].file == f {
		p.addToTally(i-1, -1)
		p.addToTally(i, -1)
		p.segments = slices.Delete(p.segments, i, i+1)
		p.addToTally(i-1, 1)
		p.noteRemoved(start)
		p.version++
		for which := range p.prefixes {
			if i < p.prefixes[which] {
				p.prefixes[which]--
			}
		}
		p.markDirty()
	}
}

// fileChanged updates the tallies and prefixes of the partitions that contain a changed file, and
// notifies the watches.
func (v *Volume) fileChanged(f *File) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	v.fileChangedLocked(f)
}

// fileChangedLocked is fileChanged for callers that hold the file's lock.
func (v *Volume) fileChangedLocked(f *File) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, l := range f.links {
		p := v.partitions[l.dir]
		if p == nil {
			continue
		}
		if start, ok := backing.SegmentStart(l.name); ok {
			if i, ok := p.find(start); ok {
				if p.segments[i].file == f {
					p.updateTally(i)
				}
				p.shortenPrefixes(i, f.state)
			}
		}
		p.markDirty()
	}
}

// updateTally updates the tally with the current state of segment i. The caller holds v.mu and the
// file's lock.
func (p *Partition) updateTally(i int) {
	f := p.segments[i].file
	now := tallyEntry{}
	if f.state == Remote {
		now = tallyEntry{f.rec.Size, remote.StoredSize(f.rec), f.rec.End, f.rec.Flags&marker.FlagSums != 0, f.rec.Shared(), remote.IsEncrypted(f.rec)}
	}
	if now == p.segments[i].tallied {
		return
	}
	p.addToTally(i, -1)
	p.segments[i].tallied = now
	p.addToTally(i, 1)
}

// addToTally adds segment i to the tally, or subtracts it if sign is -1. It ignores a segment that
// does not exist or is not remote. A segment's contribution depends on the next segment, so a
// caller that changes either one subtracts the segment first and adds it again afterwards. The
// caller holds v.mu.
func (p *Partition) addToTally(i int, sign int64) {
	if i < 0 || i >= len(p.segments) || p.segments[i].tallied.size == 0 {
		return
	}
	c := p.segments[i].tallied
	p.tally.Segments += sign
	p.tally.Bytes += sign * c.size
	p.tally.Stored += sign * c.stored
	if c.encrypted {
		p.tally.Encrypted += sign
		p.tally.EncryptedBytes += sign * c.size
	}
	if c.shared {
		p.tally.SharedStored += sign * c.stored
		p.tally.Shared += sign
		p.tally.SharedBytes += sign * c.size
	}
	if c.hasChecksums || i+1 < len(p.segments) && c.end >= p.segments[i+1].start {
		p.tally.Odd += sign
	}
}

// A partition that has been tiered for a long time has many old segments that need no more work.
// Its prefixes count these oldest segments, so that a search for due work examines only the later
// ones. A search extends a prefix, and a change of a segment within a prefix shortens it.

// These are the indexes of Partition.prefixes.
const (
	uploadedPrefix = iota
	remotePrefix
)

// NotHeld returns the segments in ascending order, beginning with the oldest one that does not
// count as uploaded (see [Segment.Held]). Its cost does not depend on the number of earlier
// segments.
func (p *Partition) NotHeld() []Segment {
	return p.segmentsAfterPrefix(uploadedPrefix, Segment.Held)
}

// NotRemote returns the segments in ascending order, beginning with the oldest one that is neither
// remote nor empty. It omits local segments whose object is archived. Its cost does not depend on
// the number of earlier segments.
func (p *Partition) NotRemote() []Segment {
	segs := p.segmentsAfterPrefix(remotePrefix, func(s Segment) bool { return s.State == Remote || s.Empty })
	return slices.DeleteFunc(segs, func(s Segment) bool { return s.State == Uploaded && s.File.Archived() })
}

// segmentsAfterPrefix extends a prefix over the following segments for which done is true, and
// returns the remaining segments.
func (p *Partition) segmentsAfterPrefix(which int, done func(Segment) bool) []Segment {
	p.v.mu.RLock()
	first, version := p.prefixLen(which), p.version
	entries := slices.Clone(p.segments[first:])
	p.v.mu.RUnlock()
	segs := snapshotSegments(entries)
	n := 0
	for n < len(segs) && done(segs[n]) {
		n++
	}
	if n > 0 {
		p.extendPrefix(which, first+n, version)
	}
	return segs[n:]
}

// prefixLen returns the length of a prefix. A prefix ends before a segment that was empty and now
// has data. The caller holds v.mu.
func (p *Partition) prefixLen(which int) int {
	if p.hasEmpty {
		for i, e := range p.segments[:p.prefixes[which]] {
			if e.empty != 0 && !e.isEmpty() {
				return i
			}
		}
	}
	return p.prefixes[which]
}

// extendPrefix extends a prefix to the given length, unless a segment may have changed since the
// caller read version.
func (p *Partition) extendPrefix(which, to, version int) {
	p.v.mu.Lock()
	defer p.v.mu.Unlock()
	if p.version == version {
		p.prefixes[which] = max(p.prefixes[which], to)
	}
}

// shortenPrefixes ends the prefixes before segment i if a segment in state s cannot be part of
// them. A caller that has shifted the later segments passes Local. The caller holds v.mu.
func (p *Partition) shortenPrefixes(i int, s State) {
	if e := &p.segments[i]; e.empty != 0 && !e.isEmpty() {
		e.empty = 0 // the shortened prefixes now reflect the change
	}
	if s == Remote {
		return
	}
	p.prefixes[remotePrefix] = min(p.prefixes[remotePrefix], i)
	if !hasObject(s) {
		p.prefixes[uploadedPrefix] = min(p.prefixes[uploadedPrefix], i)
	}
	p.version++
}
