package volume

import (
	"context"
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/metrics/status"
)

// An object stays unless the broker has ended its records.

// An endCause is an event that may end the upload of a segment.
type endCause uint8

const (
	// byChange is a write or a truncation, or another file that takes the segment's name.
	byChange endCause = iota
	// byRelease means that the volume wants the segment local: tiering ends, or the owner changes.
	byRelease

	// byRetention is the broker's removal of a segment for retention, or for the cleaner's output.
	byRetention
	// byOperator is a removal without the broker's rename, as by rm or mv.
	byOperator
	// byTruncation is the broker's removal of the end of a log.
	byTruncation

	// byNewerVersion means that an examination takes the file for the broker's newer version.
	byNewerVersion
	// byObjectLoss means that the object is missing or damaged.
	byObjectLoss
	// byGoodCopy means that the object is unverified, and another replica has uploaded a verified one.
	byGoodCopy
	// byLastName means that the marker loses its name. One of the causes above has come first.
	byLastName
)

// A fate is what becomes of an object.
type fate uint8

const (
	objectStays     fate = iota // the marker remains
	objectToHistory             // it gets a tombstone, which waits for backup.history if there is one
	objectDeleted               // it gets a tombstone
)

// segmentFacts are what the fate of an object depends on, besides the cause.
type segmentFacts struct {
	// rewritable is set if the broker may truncate the segment and append to it: it is the last of its
	// log, has been since its upload (see noteRoll), or is linked by Iggy's WAL. In the generic layout,
	// a program may rewrite any file.
	rewritable bool
	// damaged is set if the segment is suspected of damage.
	damaged bool
}

// fateOf is the only function that decides about the object of a committed upload.
func fateOf(cause endCause, s segmentFacts) fate {
	switch {
	case cause == byChange && !s.rewritable:
		return objectStays
	case cause == byRelease && s.damaged:
		return objectStays
	case cause == byChange, cause == byNewerVersion, cause == byRetention, cause == byOperator, cause == byTruncation:
		return objectToHistory
	}
	return objectDeleted
}

// factsOf returns the facts about a file. The caller holds the file's lock.
func (t *Table) factsOf(f *File) segmentFacts {
	facts := segmentFacts{damaged: t.damage.isSuspect(f)}
	if info := f.transferInfo(); info.origin == backing.Reactivated || t.linkedByWAL(info.markerLink) {
		facts.rewritable = true
		return facts
	}

	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.broker != nil && t.broker.Kind() == layout.Generic {
		facts.rewritable = true
		return facts
	}

	// A hard link in another directory is the last segment there, and must not count.
	for _, l := range f.links {
		if _, e, ok := t.entryOf(l); ok {
			facts.rewritable = e.active
			if !e.active {
				break
			}
		}
	}
	return facts
}

// entryOf returns the segment that has a name. The caller holds Table.mu.
func (t *Table) entryOf(l link) (*Partition, entryWithNext, bool) {
	p := t.partitions[l.dir()]
	start, isSegment := backing.SegmentBaseOffset(l.name)
	if p == nil || !isSegment {
		return nil, entryWithNext{}, false
	}

	i, ok := p.segments.find(start)
	if !ok {
		return nil, entryWithNext{}, false
	}
	return p, withNext(p.segments.entries, i), true
}

// endUpload applies a cause to a file in the state Uploaded. Unless the object stays, N.uploaded
// becomes a tombstone in the durable step with this name, and the file becomes Local. The caller holds
// the file's lock exclusively.
func (ms *markerSteps) endUpload(step string, f *File, cause endCause) error {
	fate := fateOf(cause, ms.table.factsOf(f))
	if fate == objectStays {
		if cause == byChange {
			ms.damage.noteWritten(f)
		}
		return nil
	}

	parent := f.transferInfo().markerLink.dir()
	dir, err := ms.disk.OpenDir(parent)
	if err != nil {
		return err
	}
	defer unix.Close(dir)

	if p := ms.table.loadedPartition(parent); p != nil && fate == objectToHistory {
		ms.damage.removals.keepUpload(p, Dir{FD: dir, Handle: parent}, *f.rec)
	}
	name := backing.UploadedName(f.transferInfo().markerLink.name)
	if err := ms.deletions.MoveMarker(step, dir, name, *f.rec); err != nil {
		return err
	}
	ms.forgetMarker(f)
	return nil
}

// forgetMarker makes a file Local whose N.uploaded is gone or belongs to another file. The caller
// holds the file's lock exclusively.
func (ms *markerSteps) forgetMarker(f *File) {
	f.setState(Local, byOperation)
	f.rec = &f.table.noMarker
	f.endTransfer()
	ms.table.fileChangedLocked(f)
}

// DiscardUpload takes a segment whose object is lost back to the state Local, so that it is uploaded
// again. It does not change a segment in another state than Uploaded.
func (tr *Transfers) DiscardUpload(f *File) error { return tr.discardUpload(f, byObjectLoss) }

// ReleaseUpload is DiscardUpload for a segment whose object is intact. It first compares the two, and
// fails with a [*Refused] if the segment is damaged.
func (tr *Transfers) ReleaseUpload(ctx context.Context, f *File) error {
	if err := tr.damage.verify(ctx, f); err != nil {
		return err
	}
	return tr.discardUpload(f, byRelease)
}

// releaseUnlessDamaged is ReleaseUpload for a change of the owner, which damage must not stop.
func (tr *Transfers) releaseUnlessDamaged(ctx context.Context, f *File) error {
	err := tr.ReleaseUpload(ctx, f)
	if refused, ok := errors.AsType[*Refused](err); ok && refused.Reason == status.ReasonDamaged {
		return nil
	}
	return err
}

// discardUpload makes the local file durable, and then ends its upload.
func (tr *Transfers) discardUpload(f *File, cause endCause) error {
	fd, err := f.open(unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	syncFile := func() error { return linux.PathError("fsync", "", unix.Fsync(fd)) }
	if err := tr.disk.Point("leave:fsync", syncFile); err != nil {
		return err
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state != Uploaded {
		return nil
	}

	// The rename back to N.log may not be durable, because the fsync after it may have failed.
	syncDir := func() error { return tr.disk.SyncDir(f.transferInfo().markerLink.dir()) }
	if err := tr.disk.Point("leave:dirsync", syncDir); err != nil {
		return err
	}
	if err := tr.markers.endUpload("leave:tombstone", f, cause); err != nil {
		return err
	}
	if f.state == Uploaded {
		return refuse(status.ReasonDamaged)
	}
	return nil
}
