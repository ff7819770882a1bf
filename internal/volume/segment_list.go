package volume

import (
	"cmp"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/marker"
)

// A segmentList has the segments of one partition, and the totals that are derived from them.
// Table.mu guards it.
type segmentList struct {
	entries []segmentEntry // sorted by base offset
	// prefixes has the lengths of the uploaded prefix and the remote prefix of entries, which scans
	// can skip. version counts the changes that may have invalidated a prefix.
	prefixes [2]int
	version  int
	tally    Tally // totals of the remote segments
	hasEmpty bool  // a segment has been found empty
}

// A partition that has been tiered for a long time has many old segments that need no more work.
// Its prefixes count these oldest segments, so that a search for due work examines only the later
// ones. A search extends a prefix, and a change of a segment within a prefix shortens it.

// These are the indexes of segmentList.prefixes.
const (
	uploadedPrefix = iota
	remotePrefix
)

type segmentEntry struct {
	start     uint64
	file      *File
	addedTick int64 // the tick at which the segment was added, which sealed the previous segment
	// empty is the file's change counter, plus 1, when the segment was last found to be sealed and
	// empty. unverified is the same for the last failed verification. 0 means never.
	empty, unverified int64
	tallied           tallyEntry
}

// isEmpty reports whether a sealed segment was found empty, and has not changed since.
func (e segmentEntry) isEmpty() bool { return e.empty != 0 && e.empty == e.file.Changes()+1 }

// countsAsUploaded is [Segment.CountsAsUploaded] for an entry of the segment table.
func (e segmentEntry) countsAsUploaded() bool { return hasObject(e.file.State()) || e.isEmpty() }

// entryWithNext is an entry of the segment table, together with the facts that depend on the next
// entry.
type entryWithNext struct {
	segmentEntry
	active bool
	next   uint64 // the base offset of the next segment; 0 for the active segment
}

// withNext returns entry i of the given entries, which must be the last ones of a partition.
func withNext(entries []segmentEntry, i int) entryWithNext {
	n := entryWithNext{segmentEntry: entries[i], active: i == len(entries)-1}
	if !n.active {
		n.next = entries[i+1].start
	}
	return n
}

// snapshotSegments returns snapshots of the given entries, which must be the last ones of a
// partition.
func snapshotSegments(entries []segmentEntry) []Segment {
	out := make([]Segment, len(entries))
	for i := range entries {
		out[i] = withNext(entries, i).snapshot()
	}
	return out
}

// A Tally has the totals of a partition's remote segments. It is updated with every change of a
// segment, so that reading a total does not require a pass over all segments.
type Tally struct {
	Segments   int64
	Bytes      int64 // total size as the broker sees it
	Unverified int64 // segments for which [Segment.Anomaly] returns a reason
	Shared     int64 // segments whose objects other volumes may use, too
	// SharedBytes is the total size of the segments that Shared counts.
	SharedBytes int64
	Local       int64 // bytes of local disk space that the markers use
	// Stored and SharedStored are the sizes of the objects for Bytes and SharedBytes. They differ
	// from those if objects are compressed or encrypted.
	Stored, SharedStored int64
	// Encrypted and EncryptedBytes are the parts of Segments and Bytes whose objects are encrypted.
	Encrypted, EncryptedBytes int64
}

// tallyEntry is the contribution of one segment to its partition's tally.
type tallyEntry struct {
	size         int64  // in bytes; 0 if the segment is not remote, and so not in the tally
	stored       int64  // the size of its object
	end          uint64 // the segment's last offset
	hasChecksums bool   // the marker has marker.FlagBlockChecksums
	// shared is set if the marker has marker.FlagShared.
	shared    bool
	encrypted bool
}

// find returns the index at which a base offset is or would be inserted, and whether it exists.
func (l *segmentList) find(start uint64) (int, bool) {
	return slices.BinarySearchFunc(l.entries, start, func(e segmentEntry, s uint64) int {
		return cmp.Compare(e.start, s)
	})
}

// activeStart returns the base offset of the last segment, or 0.
func (l *segmentList) activeStart() uint64 {
	if len(l.entries) == 0 {
		return 0
	}
	return l.entries[len(l.entries)-1].start
}

// updateTally updates the tally with the current state of segment i. The caller holds the
// file's lock.
func (l *segmentList) updateTally(i int) {
	f := l.entries[i].file
	now := tallyEntry{}
	if f.state == Remote {
		now = tallyEntry{f.rec.Size, remote.StoredSize(*f.rec), f.rec.End, f.rec.Flags&marker.FlagBlockChecksums != 0, f.rec.Shared(), remote.IsEncrypted(*f.rec)}
	}
	if now == l.entries[i].tallied {
		return
	}
	l.addToTally(i, -1)
	l.entries[i].tallied = now
	l.addToTally(i, 1)
}

// addToTally adds segment i to the tally, or subtracts it if sign is -1. It ignores a segment that
// does not exist or is not remote. A segment's contribution depends on the next segment, so a
// caller that changes either one subtracts the segment first and adds it again afterwards.
func (l *segmentList) addToTally(i int, sign int64) {
	if i < 0 || i >= len(l.entries) || l.entries[i].tallied.size == 0 {
		return
	}
	c := l.entries[i].tallied
	l.tally.Segments += sign
	l.tally.Bytes += sign * c.size
	l.tally.Stored += sign * c.stored
	if c.encrypted {
		l.tally.Encrypted += sign
		l.tally.EncryptedBytes += sign * c.size
	}
	if c.shared {
		l.tally.SharedStored += sign * c.stored
		l.tally.Shared += sign
		l.tally.SharedBytes += sign * c.size
	}
	overlapsNext := i+1 < len(l.entries) && c.end >= l.entries[i+1].start
	if c.hasChecksums || overlapsNext {
		l.tally.Unverified += sign
	}
}

// prefixLen returns the length of a prefix. A prefix ends before a segment that was empty and now
// has data.
func (l *segmentList) prefixLen(which int) int {
	if l.hasEmpty {
		for i, e := range l.entries[:l.prefixes[which]] {
			if e.empty != 0 && !e.isEmpty() {
				return i
			}
		}
	}
	return l.prefixes[which]
}

// shortenPrefixes ends the prefixes before segment i if a segment in state s cannot be part of
// them. A caller that has shifted the later segments passes Local.
func (l *segmentList) shortenPrefixes(i int, s State) {
	if e := &l.entries[i]; e.empty != 0 && !e.isEmpty() {
		e.empty = 0 // the shortened prefixes now reflect the change
	}
	if s == Remote {
		return
	}
	l.prefixes[remotePrefix] = min(l.prefixes[remotePrefix], i)
	if !hasObject(s) {
		l.prefixes[uploadedPrefix] = min(l.prefixes[uploadedPrefix], i)
	}
	l.version++
}
