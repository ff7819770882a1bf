package tier

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
)

// A Partition is a directory that holds segments. Methods may be called in
// parallel; what they return may have changed when the caller looks.
type Partition struct {
	v   *Volume
	dir handle.Handle

	saving sync.Mutex // held while the hidden file is written
	// lastPrefetch is when a place was foreseen here, in Unix seconds, and negative once somebody has read the partition since; 0: never.
	lastPrefetch atomic.Int64

	// Guarded by v.mu.
	path            string // relative to the volume's root
	name            layout.Partition
	reason          layout.Reason // why its segments are not tiered; empty: they are
	state           source.PartitionState
	stateUnreadable bool           // the hidden file cannot be read: state is not known
	scanning        bool           // its directory is being read: nobody else is to see it yet
	segments        []segmentEntry // ascending
	// prefixes say how many of the oldest segments are all uploaded, and how many all remote: scans start
	// after them. version counts the changes that may have made them wrong.
	prefixes    [2]int
	version     int
	tally       Tally               // of the segments that are remote
	hasEmpty    bool                // one of the segments has counted as empty
	holes       map[uint64]hole     // by start offset
	holeMarkers map[uint64]struct{} // holes beside which a record was kept at boot
	removed     map[uint64]struct{} // start offsets of segments that the broker took away, while their indexes may stay
}

type segmentEntry struct {
	start     uint64
	file      *File
	addedTick int64 // the tick at which it became known, which sealed the segment before it
	// empty and doubted are the file's change counter, plus 1, when the segment was last seen to be sealed without a
	// byte, or not to be what its broker writes. 0: never.
	empty, unverified int64
	tallied           tallyEntry
}

// tallyEntry is what the tally of a partition has of one segment.
type tallyEntry struct {
	size         int64  // of the segment in bytes; 0: it is not remote, and not in the tally
	end          uint64 // the segment's last offset
	hasChecksums bool   // its record has marker.FlagSums
	// shared: its record has marker.FlagShared.
	shared bool
}

// isEmpty reports whether there is nothing to upload of a sealed segment.
func (e segmentEntry) isEmpty() bool { return e.empty != 0 && e.empty == e.file.Changes()+1 }

// countsAsUploaded is Segment.Held.
func (e segmentEntry) countsAsUploaded() bool { return hasObject(e.file.State()) || e.isEmpty() }

// Segment is one segment of a partition at the time of a look.
type Segment struct {
	File  *File
	Start uint64
	// Next is the start of the next higher segment; without one the segment is
	// the active one.
	Next   uint64
	Active bool
	State  State
	Record marker.Record // valid for states with an object
	// Empty: it is sealed and has no bytes, so that there is nothing to upload or to evict.
	Empty bool
}

// Name is the segment's name as the broker sees it.
func (s Segment) Name() string { return source.SegmentName(s.Start) }

// Held reports whether the segment belongs to the uploaded prefix: an object has
// its bytes, or it has none.
func (s Segment) Held() bool { return hasObject(s.State) || s.Empty }

func hasObject(s State) bool { return s != Local && s != Quarantined }

// Path is the partition's directory relative to the volume's root.
func (p *Partition) Path() string {
	p.v.mu.RLock()
	defer p.v.mu.RUnlock()
	return p.path
}

// Topic and number as the broker names them.
func (p *Partition) Name() layout.Partition {
	p.v.mu.RLock()
	defer p.v.mu.RUnlock()
	return p.name
}

// Reason says why the partition's segments are not tiered; empty: they are.
func (p *Partition) Reason() layout.Reason {
	p.v.mu.RLock()
	defer p.v.mu.RUnlock()
	return p.reason
}

// isTieringOff reports whether tiering was ended.
func (p *Partition) isTieringOff() bool {
	p.v.mu.RLock()
	defer p.v.mu.RUnlock()
	return p.state.Never == ReasonLeft
}

// Segments lists the partition's segments in ascending order.
func (p *Partition) Segments() []Segment {
	p.v.mu.RLock()
	entries := slices.Clone(p.segments)
	p.v.mu.RUnlock()
	return snapshotSegments(entries)
}

// snapshotSegments looks at the files of the last segments of a partition.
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

// entryWithNext is an entry of the catalog together with what is known of it from the next one.
type entryWithNext struct {
	segmentEntry
	active bool
	next   uint64 // start offset of the next segment; 0 for the active one
}

// snapshot looks at the segment's file. The caller holds no lock.
func (n entryWithNext) snapshot() Segment {
	s := Segment{File: n.file, Start: n.start, Next: n.next, Active: n.active}
	n.file.mu.RLock()
	defer n.file.mu.RUnlock()
	s.State, s.Record, s.Empty = n.file.state, n.file.rec, !n.active && n.isEmpty()
	return s
}

// find returns the place of a start offset. The caller holds v.mu.
func (p *Partition) find(start uint64) (int, bool) {
	return slices.BinarySearchFunc(p.segments, start, func(e segmentEntry, s uint64) int { return cmp.Compare(e.start, s) })
}

// withEntry calls use with the catalog's entry of a segment, if it is still there. use runs under v.mu and may change the entry.
func (p *Partition) withEntry(s Segment, use func(e *segmentEntry)) {
	p.v.mu.Lock()
	defer p.v.mu.Unlock()
	if i, ok := p.find(s.Start); ok && p.segments[i].file == s.File {
		use(&p.segments[i])
	}
}

// failedVerification reports whether a segment was found not to be what its broker writes, at this value of its change counter.
func (p *Partition) failedVerification(s Segment, changes int64) (yes bool) {
	p.withEntry(s, func(e *segmentEntry) { yes = e.unverified == changes+1 })
	return yes
}

// setSegment puts a file into the catalog under a start offset. The caller holds v.mu and the file's lock.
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

// nextTick is when a segment becomes known: what is found was there before the start. The caller holds v.mu.
func (p *Partition) nextTick() int64 {
	if p.scanning {
		return p.v.writeback.clock.first
	}
	return p.v.writeback.clock.next()
}

// removeSegment takes a file out of the catalog if the start offset is its own.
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

// fileChanged updates the tallies and prefixes of the partitions that have a changed file, and tells the watches.
func (v *Volume) fileChanged(f *File) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	v.fileChangedLocked(f)
}

// fileChangedLocked is touched for callers that hold the file's lock.
func (v *Volume) fileChangedLocked(f *File) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, l := range f.links {
		p := v.partitions[l.dir]
		if p == nil {
			continue
		}
		if start, ok := source.SegmentStart(l.name); ok {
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

// updateTally takes over into the tally what the file of a segment is now. The caller holds v.mu and the file's lock.
func (p *Partition) updateTally(i int) {
	f, now := p.segments[i].file, tallyEntry{}
	if f.state == Remote {
		now = tallyEntry{f.rec.Size, f.rec.End, f.rec.Flags&marker.FlagSums != 0, f.rec.Shared()}
	}
	if now == p.segments[i].tallied {
		return
	}
	p.addToTally(i, -1)
	p.segments[i].tallied = now
	p.addToTally(i, 1)
}

// addToTally adds a segment to the tally, or takes it out with sign -1. One that is not counted, or not there, changes nothing. Whoever changes
// a segment's place or the one behind it takes it out before and adds it again. The caller holds v.mu.
func (p *Partition) addToTally(i int, sign int64) {
	if i < 0 || i >= len(p.segments) || p.segments[i].tallied.size == 0 {
		return
	}
	c := p.segments[i].tallied
	p.tally.Segments += sign
	p.tally.Bytes += sign * c.size
	if c.shared {
		p.tally.Shared += sign
		p.tally.SharedBytes += sign * c.size
	}
	if c.hasChecksums || i+1 < len(p.segments) && c.end >= p.segments[i+1].start {
		p.tally.Odd += sign
	}
}

// A partition that has been tiered for long has many old segments with which nothing is left
// to do. Its prefixes say how many of the oldest those are, so that a look at what may be due
// costs only what comes after them. A look extends them, and a change of a segment in them
// shortens them.

// What all segments of a prefix are.
const (
	uploadedPrefix = iota
	remotePrefix
)

// NotHeld lists the segments, in ascending order, from the oldest on that is not
// held. What it costs depends on those, not on how many are held below.
func (p *Partition) NotHeld() []Segment {
	return p.segmentsAfterPrefix(uploadedPrefix, Segment.Held)
}

// NotRemote lists the segments, in ascending order, from the oldest on that is not
// remote. What it costs depends on those, not on how many are remote below.
func (p *Partition) NotRemote() []Segment {
	segs := p.segmentsAfterPrefix(remotePrefix, func(s Segment) bool { return s.State == Remote || s.Empty })
	return slices.DeleteFunc(segs, func(s Segment) bool { return s.State == Uploaded && s.File.Archived() })
}

// segmentsAfterPrefix lists the segments after a prefix and after those that are done, by which it extends
// the prefix.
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

// prefixLen returns the length of a prefix. It ends before a segment that was empty and has bytes now. The caller holds v.mu.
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

// extendPrefix notes what a look at the segments after a prefix has shown, unless one of them may
// have changed since that look began at the given version.
func (p *Partition) extendPrefix(which, to, version int) {
	p.v.mu.Lock()
	defer p.v.mu.Unlock()
	if p.version == version {
		p.prefixes[which] = max(p.prefixes[which], to)
	}
}

// shortenPrefixes ends the prefixes before a segment, if one in this state cannot be in them, or
// the segments after it have other places now. The caller holds v.mu.
func (p *Partition) shortenPrefixes(i int, s State) {
	if e := &p.segments[i]; e.empty != 0 && !e.isEmpty() {
		e.empty = 0 // from here on the prefixes alone tell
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
