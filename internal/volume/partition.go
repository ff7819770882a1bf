package volume

import (
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/manifest"
	"github.com/tierfs/tierfs/internal/volume/reader"
	"github.com/tierfs/tierfs/metrics/status"
)

// A Partition is a directory that contains segments. Its methods may be called in parallel, and
// their results may be outdated as soon as they return.
type Partition struct {
	table *Table
	dir   linux.Handle

	saving sync.Mutex // held while the state file, .tierfs-partition, is written
	// The prefetches of the oldest record and of a timestamp have separate backoffs, so that a
	// consumer that reads one partition from its start does not delay consumers of all partitions.
	backoffs reader.Backoffs
	// hasLookups is set if a segment may have a start file for an open transaction.
	hasLookups atomic.Bool
	files      manifest.LogFiles

	// Table.mu guards the fields below.
	path            string // relative to the volume's root
	name            layout.Partition
	created         time.Time     // see Created
	reason          layout.Reason // why the partition is not tiered, or "" if it is
	state           backing.PartitionState
	stateUnreadable bool // the state file cannot be read, so state is unknown
	stateUnsaved    bool // the state file may differ from state
	awaitsTopicID   bool // see reasonNoTopicID
	scanning        bool // the directory is being scanned, and is not published yet
	segments        segmentList
	holes           map[uint64]hole     // by base offset
	holeMarkers     map[uint64]struct{} // the holes whose marker the scan has kept
	removed         removedSegments
	removedAt       time.Time      // of the last manual removal that this process has seen
	unlinked        []segmentEntry // see [Partition.OpenButUnlinked]
	cleaner         cleanerState
}

// Path returns the partition's directory relative to the volume's root.
func (p *Partition) Path() string {
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	return p.path
}

// Name returns the partition's topic and number as the broker names them.
func (p *Partition) Name() layout.Partition {
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	return p.name
}

// Created returns the mtime of Kafka's partition.metadata, or zero if there is none. Kafka writes that
// file once, before the partition's first record.
func (p *Partition) Created() time.Time {
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	return p.created
}

// Reason returns why the partition is not uploaded, or "" if it is. See also [Partition.ReasonLocal].
func (p *Partition) Reason() layout.Reason {
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	return p.reason
}

// isTieringOff reports whether an operator has turned tiering off for the partition.
func (p *Partition) isTieringOff() bool {
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	return p.state.Never == status.ReasonTieringOff
}

// Segments returns the partition's segments in ascending order.
func (p *Partition) Segments() []Segment {
	p.table.mu.RLock()
	entries := slices.Clone(p.segments.entries)
	p.table.mu.RUnlock()
	return snapshotSegments(entries)
}

// FirstSegment returns the number of segments, and the first one if there is any.
func (p *Partition) FirstSegment() (first Segment, count int64) {
	p.table.mu.RLock()
	count = int64(len(p.segments.entries))
	entries := slices.Clone(p.segments.entries[:min(count, 2)])
	p.table.mu.RUnlock()

	if count == 0 {
		return Segment{}, 0
	}
	return withNext(entries, 0).snapshot(), count
}

// withEntry calls use with the segment table's entry of a segment, if the entry still exists. use
// runs under Table.mu and may change the entry.
func (p *Partition) withEntry(s Segment, use func(e *segmentEntry)) {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	if i, ok := p.segments.find(s.Start); ok && p.segments.entries[i].file == s.File {
		use(&p.segments.entries[i])
	}
}

// setSegment makes f the segment at a base offset. The caller holds Table.mu and the file's lock.
func (p *Partition) setSegment(start uint64, f *File) {
	i, ok := p.segments.find(start)
	switch {
	case !ok:
		p.segments.addToTally(i-1, -1)
		p.segments.entries = slices.Insert(p.segments.entries, i, segmentEntry{start: start, file: f, addedTick: p.nextTick()})
		p.segments.addToTally(i-1, 1)
	case p.segments.entries[i].file != f:
		p.segments.addToTally(i, -1)
		p.segments.entries[i] = segmentEntry{start: start, file: f, addedTick: p.nextTick()}
	}
	p.segments.updateTally(i)
	delete(p.removed, start)
	delete(p.holeMarkers, start)
	p.segments.shortenPrefixes(i, Local)
	p.markDirty()
}

// nextTick returns the tick for a segment that is added now. A segment that the scan finds gets the
// first tick, because it existed before the mount. The caller holds Table.mu.
func (p *Partition) nextTick() int64 {
	if p.scanning {
		return p.table.writeback.clock.first
	}
	return p.table.writeback.clock.next()
}

// removeSegment removes the segment at a base offset from the segment table, if that segment is f.
func (p *Partition) removeSegment(start uint64, f *File) {
	if i, ok := p.segments.find(start); ok && p.segments.entries[i].file == f {
		p.segments.addToTally(i-1, -1)
		p.segments.addToTally(i, -1)
		p.segments.entries = slices.Delete(p.segments.entries, i, i+1)
		p.segments.addToTally(i-1, 1)
		p.removed.add(start)
		p.segments.version++
		for which := range p.segments.prefixes {
			if i < p.segments.prefixes[which] {
				p.segments.prefixes[which]--
			}
		}
		p.markDirty()
	}
}

// Moving reports whether the partition is tiered, and is a copy that the broker is moving here from
// another log directory or, see [Table.SetCopying], from another broker.
func (p *Partition) Moving() bool {
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	return p.isMovingLocked()
}

// isMovingLocked is Moving for callers that hold Table.mu.
func (p *Partition) isMovingLocked() bool {
	if p.table.broker == nil || p.reason != "" {
		return false
	}
	moving := p.table.broker.Moving(p.path) || p.table.copying[p.path]
	return moving && p.reasonLocal() == ""
}

// replicaPath returns the path that the partition's directory has on every replica, without the
// suffix that the broker appends while it moves or deletes the partition. The caller holds
// Table.mu.
func (p *Partition) replicaPath() string {
	name := p.name.Topic + "-" + p.name.Number
	if dir, base := path.Split(p.path); strings.HasPrefix(base, name) {
		return dir + name
	}
	return p.path
}

// currentReplicaPath is replicaPath for a caller that does not hold Table.mu.
func (p *Partition) currentReplicaPath() string {
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	return p.replicaPath()
}
