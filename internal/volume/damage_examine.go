package volume

import (
	"context"
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/volume/reader"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/metrics/status"
)

// Examine compares a suspect with its marker, which reads the file. An intact file is no suspect
// afterwards, and the broker's newer version becomes Local. It fails with a [*Refused] if the file
// changes meanwhile.
func (d *Damage) Examine(ctx context.Context, s Suspect) error {
	_, err := d.examine(ctx, s.Partition, s.Segment, true)
	return err
}

// verify examines an uploaded segment, whether it is a suspect or not.
func (d *Damage) verify(ctx context.Context, f *File) error {
	p, s, isSegment := d.table.segmentOf(f)
	if !isSegment || s.State != Uploaded {
		return nil
	}
	_, err := d.examine(ctx, p, s, true)
	return err
}

// examine returns the finding about an uploaded segment, and acts on it. stored is false if the object
// is known to be lost.
func (d *Damage) examine(ctx context.Context, p *Partition, s Segment, stored bool) (finding, error) {
	f := s.File
	if _, now, isSegment := d.table.segmentOf(f); isSegment { // the caller's snapshot may be old
		s = now
	}

	fd, err := f.open(unix.O_RDONLY)
	if err != nil {
		return unexamined, err
	}
	defer unix.Close(fd)

	if !s.Active { // the comparison must see all that the broker has written
		if err := d.writeback.flushSegment(ctx, p, s, fd); err != nil {
			return unexamined, err
		}
	}

	f.mu.RLock()
	changes, idle := f.changesIfIdle()
	isUploaded := f.state == Uploaded
	rec := *f.rec
	transfer := f.transferInfo()
	rewritable := d.table.factsOf(f).rewritable
	f.mu.RUnlock()
	if !isUploaded || !idle {
		return unexamined, refuse(status.ReasonChanged)
	}
	if state, _ := d.stateOf(f); state.appliesTo(s) && !rewritable {
		return state.finding, nil
	}

	same, err := d.reader.EqualsObject(ctx, fd, rec, stored)
	found := intact
	switch {
	case errors.Is(err, reader.ErrObjectUnusable): // the file is valid, and the store has nothing better
		found = superseded
	case err != nil && (rewritable || !errors.Is(err, unix.EIO)): // an unreadable file is no newer version
		return unexamined, err
	case !same && rewritable:
		found = superseded
	case !same:
		e := evidence{rec: rec, origin: transfer.origin, written: transfer.written}
		if err := d.collectPlace(p, s.Start, &e); err != nil {
			return unexamined, err
		}
		if err := d.collectContent(ctx, fd, &e); err != nil {
			return unexamined, err
		}
		if err != nil && !e.invalid { // the file was readable at the second try, and may be intact
			return unexamined, err
		}
		found = e.judge()
	}

	path := join(p.Path(), s.Name())

	// The file was read without the lock. The finding says nothing about newer data or a new upload.
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state != Uploaded || *f.rec != rec || f.changes.Load() != changes {
		return unexamined, refuse(status.ReasonChanged)
	}
	return found, d.apply(s, path, found)
}

// apply acts on a finding. The caller holds the file's lock exclusively.
func (d *Damage) apply(s Segment, path string, found finding) error {
	f := s.File
	before, suspected := d.stateOf(f)
	transfer := f.ensureTransfer()
	if suspected {
		defer d.table.fileChangedLocked(f) // see unsettles
	}

	switch found {
	case superseded:
		d.log.Info("the broker has written a newer version of a segment; it will be uploaded again", "segment", path)
		return d.markers.endUpload("evict:tombstone", f, byNewerVersion)

	case intact:
		if s.Active && transfer.origin == backing.Reactivated { // it has been sealed since, and is not flushed yet
			return refuse(status.ReasonChanged)
		}
		if suspected {
			d.record(f, backing.NoDamage)
		}
		d.forget(f)
		transfer.written = false
		transfer.origin = backing.NoDamage
		transfer.needsCompare = false
		transfer.compared = f.changes.Load() + 1
		return nil
	}

	if !before.finding.isDamage() {
		d.log.Error("a segment differs from its object, which is kept; see `tierfs status`", "segment", path)
	}
	if !transfer.written && transfer.origin == backing.NoDamage {
		d.record(f, backing.Corrupt)
	}

	d.Suspect(f)
	d.update(f, func(state *suspectState) {
		state.finding = found
		state.contained = false
		state.examined = f.changes.Load() + 1
		state.next = s.Next
	})
	return nil
}

// Compare decides whether the object may replace a damaged file, by comparing their batches. That may
// download the object. Afterwards the suspect is either [Suspect.Repairable] or [Suspect.Disputed],
// unless it has changed.
func (d *Damage) Compare(ctx context.Context, f *File) error {
	before, _ := d.stateOf(f)
	rec, _ := f.Record()
	if !before.finding.isDamage() || before.finding == disputed || before.contained {
		return nil
	}

	fd, err := f.open(unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	err = d.reader.CheckContained(ctx, fd, rec)

	// After a change, the file may have ended early, or the upload may have ended and lost its object.
	if now, _ := f.Record(); now != rec || f.Changes()+1 != before.examined {
		return refuse(status.ReasonChanged)
	}
	if err != nil && !errors.Is(err, segment.ErrOtherBatch) {
		return err
	}

	d.update(f, func(state *suspectState) {
		if *state != before { // a later examination has seen other data
			return
		}
		state.contained = err == nil
		if !state.contained {
			state.finding = disputed
		}
	})
	d.table.fileChanged(f) // see unsettles
	return nil
}

// reportRepair logs that a damaged segment was evicted to its object.
func (d *Damage) reportRepair(path string, s Suspect) {
	if s.Corrupt {
		d.log.Error("a segment was damaged or unreadable, and its intact object replaces it; check the disk", "segment", path, alert.Event())
		return
	}
	d.log.Info("a damaged segment was repaired; its intact object replaces it", "segment", path)
}
