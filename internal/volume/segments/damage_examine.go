package segments

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/base/alert"
	"github.com/tierfs/tierfs/internal/base/diskpace"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/volume/reader"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// A finding is the result of the comparison of an uploaded file with its marker.
type finding uint8

const (
	unexamined finding = iota
	intact             // the file has the object's bytes
	superseded         // the broker has written a newer version
	altered            // damage that an operator may have wanted: the file is empty, or has other valid batches
	corrupt            // damage: the file is unreadable, has a corrupt batch, or has changed by itself
)

func (f finding) isDamage() bool { return f == altered || f == corrupt }

// evidence describes a sealed segment that differs from its object. It is judged by the log, and not
// by the process that has changed it.
type evidence struct {
	rec  marker.Marker
	next uint64 // the base offset of the following segment

	size    int64
	invalid bool   // the file is unreadable, or has a corrupt or incomplete batch
	end     uint64 // the last offset of a valid file that is not empty

	// unwatched is set if the change may be from a time without a mount, in which a broker can have run.
	unwatched bool
	compacted bool
	// modified is set if a program has written the file since the upload, according to its mtime.
	modified bool
	// successorIsNewer is set if the following segment was created after that write.
	successorIsNewer bool
}

// judge tells the broker's newer version of a segment from damage. A broker never changes a sealed
// segment without removing all later ones. For an object with the offsets 100 to 199:
//
//	the file has  the next segment begins at  finding
//	100 to 149    150                         superseded: a truncation, and then a roll
//	100 to 149    200                         altered: the offsets 150 to 199 are missing
//	100 to 199    200, and is a newer file    superseded: a follower has fetched the offsets again
//	100 to 199    200, and is an older file   damage, such as a flipped bit that no checksum covers
func (e evidence) judge() finding {
	switch {
	case e.invalid:
		return corrupt
	case e.size == 0:
		return altered
	case e.compacted && e.unwatched && e.modified: // the cleaner leaves any offsets out
		return superseded
	}

	connects := e.end+1 == e.next
	rolledElsewhere := e.next != e.rec.End+1
	fetchedAgain := e.unwatched && e.modified && e.successorIsNewer
	objectIsUnverified := e.rec.Flags&marker.FlagBlockChecksums != 0
	switch {
	case connects && (rolledElsewhere || fetchedAgain || objectIsUnverified):
		return superseded
	case e.size == e.rec.Size && (!connects || !e.unwatched):
		return corrupt
	}
	return altered
}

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
		return unexamined, refuse(ReasonChanged)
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
		e := evidence{rec: rec, unwatched: transfer.needsCompare && !transfer.written}
		if err := d.collect(ctx, p, s.Start, fd, &e); err != nil {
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
		return unexamined, refuse(ReasonChanged)
	}
	return found, d.apply(s, path, found)
}

// collect reads the evidence about the segment at a base offset, whose file is open as fd.
func (d *Damage) collect(ctx context.Context, p *Partition, start uint64, fd int, e *evidence) error {
	var successor *File
	d.table.mu.RLock()
	if i, ok := p.segments.find(start); ok && i+1 < len(p.segments.entries) {
		e.next = p.segments.entries[i+1].start
		successor = p.segments.entries[i+1].file
	}
	e.compacted = p.isCompacted() || p.state.Never == layout.Compaction
	d.table.mu.RUnlock()
	if successor == nil {
		return refuse(ReasonChanged)
	}

	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return sys.PathError("stat", backing.SegmentName(start), err)
	}
	e.size = st.Size

	if e.unwatched {
		dir, err := d.disk.OpenDir(p.dir)
		if err != nil {
			return err
		}
		defer unix.Close(dir)
		uploaded, err := markerTimes(dir, backing.SegmentName(start))
		if err != nil {
			return err
		}
		next, err := successor.Usage()
		if err != nil {
			return err
		}
		e.modified = st.Mtim.Nano() > uploaded[1].Nano()
		e.successorIsNewer = !next.Created.Before(time.Unix(st.Mtim.Unix()))
	}

	if e.size > 0 {
		defer sys.FindCold(fd, e.size).Drop()
		summary, err := segment.Walk(diskpace.Scan(ctx, fd, e.size), e.size, e.rec.Start, d.table.Broker().Format(), nil)
		if errno := unix.EIO; errors.As(err, &errno) && errno != unix.EIO {
			return err
		}
		e.invalid = err != nil
		e.end = summary.End
	}
	return ctx.Err()
}

// apply acts on a finding. The caller holds the file's lock exclusively.
func (d *Damage) apply(s Segment, path string, found finding) error {
	f := s.File
	before, suspected := d.stateOf(f)
	transfer := f.ensureTransfer()

	switch found {
	case superseded:
		d.log.Warn("a segment does not match its marker; it will be uploaded again", "segment", path)
		return d.markers.endUpload("evict:tombstone", f, byNewerVersion)

	case intact:
		if suspected {
			d.record(f, backing.NoDamage)
		}
		d.forget(f)
		transfer.written = false
		transfer.needsCompare = false
		transfer.compared = f.changes.Load() + 1
		return nil
	}

	if !before.finding.isDamage() {
		d.log.Error("a segment differs from its object, which is kept; `tierfs evict` repairs the segment", "segment", path)
	}
	if found == altered {
		d.noteWritten(f)
	} else if !transfer.written {
		d.record(f, backing.Corrupt)
	}

	d.Suspect(f)
	d.update(f, func(state *suspectState) {
		state.finding = found
		state.examined = f.changes.Load() + 1
		state.next = s.Next
	})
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
