package volume

import (
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/marker"
)

// A judgment about a segment that differs from its object can be wrong, so it destroys neither side.
// The object of a superseded file goes into the history. A damaged file is replaced only after
// [Damage.Compare] has found all its valid batches in the object. In any doubt, both stay.

// A finding is the result of the comparison of an uploaded file with its marker.
type finding uint8

const (
	unexamined finding = iota
	intact             // the file has the object's bytes
	superseded         // the broker has written a newer version
	corrupt            // damage: the file is unreadable, or fails its own checksums
	altered            // any other damage, which an operator may have wanted
	disputed           // damage, or the broker's work: only an operator who names the file decides
)

func (f finding) isDamage() bool { return f == corrupt || f == altered || f == disputed }

// evidence describes a sealed segment that differs from its object, or that is missing.
type evidence struct {
	rec  marker.Marker
	next uint64 // the base offset of the following segment

	empty        bool
	backdated    bool   // the mtime is before the inode's birth
	invalid      bool   // the file is no sequence of intact batches with ascending offsets
	badChecksums bool   // it is invalid for another reason than its offsets, which no checksum covers
	end          uint64 // the last offset of a valid file that is not empty

	compacted bool
	origin    backing.Damage // see fileTransfer.origin
	written   bool           // a mount has seen the change

	// These are set if an inode was created after the marker: that of the file, of the following
	// segment, and of the log's first segment.
	newFile, newSuccessor, newFirst bool
	// unordered is set if the file system does not tell. Any inode may then be new, but none is known to be.
	unordered bool
}

// judge returns the finding. For an object with the offsets 100 to 199:
//
//	the file has  the next segment begins at  finding
//	100 to 149    150                         superseded: a truncation, and then a roll
//	100 to 149    160                         disputed: the object would overlap the next segment
//	100 to 149    200                         altered: the offsets 150 to 199 are missing
//	100 to 199    200, and is a new inode     superseded after a hand-back: a follower has fetched again
func (e evidence) judge() finding {
	switch {
	case e.isBrokersVersion():
		return superseded
	case !e.objectMayReturn():
		return disputed
	case e.badChecksums && !e.objectIsUnverified():
		return corrupt
	}
	return altered
}

func (e evidence) objectIsUnverified() bool { return e.rec.Flags&marker.FlagBlockChecksums != 0 }

// isBrokersVersion reports whether the facts show that the broker has written the file.
func (e evidence) isBrokersVersion() bool {
	if e.invalid {
		return false
	}

	connects := !e.empty && e.end+1 == e.next
	rolledElsewhere := e.next != e.rec.End+1 && (e.newSuccessor || e.unordered)
	if connects && (rolledElsewhere || e.objectIsUnverified()) {
		return true
	}

	switch {
	case e.origin != backing.HandedBack:
		return false
	case e.compacted:
		// The output of Cleaner.cleanSegments is a new inode, which may end before a gap. It may also be
		// empty, and only its mtime then tells it from a file that logrotate has created.
		if e.empty && e.newFile {
			return e.backdated
		}
		fits := e.empty || e.end < e.next
		return fits && (e.newFile || e.newSuccessor)
	}
	return connects && e.newSuccessor
}

// objectMayReturn reports whether the object fits into the log, and the broker cannot have discarded
// any of its records. A broker discards records in two ways. Its cleaner replaces the inodes of all
// segments from the first one on, and a truncation removes all later segments.
func (e evidence) objectMayReturn() bool {
	handedBack := e.origin == backing.HandedBack
	wasRemoved := e.origin.IsRemoval()
	if e.unordered && (e.compacted || handedBack) {
		return false
	}

	// A pass that was interrupted after a hand-back leaves no sign that the log is compacted.
	maybeCleaned := e.newFile && (e.compacted || (handedBack && !e.invalid))
	if wasRemoved {
		maybeCleaned = e.compacted && e.newFirst
	}

	unobserved := handedBack || wasRemoved || (e.compacted && !e.written)
	maybeTruncated := e.newSuccessor && unobserved

	return e.rec.End < e.next && !maybeCleaned && !maybeTruncated
}
