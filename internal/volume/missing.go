package volume

import (
	"cmp"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/alert"
)

// A missing segment is an uploaded Kafka segment that has lost its name without Kafka's rename. Its
// marker stays in N.uploaded, with the attribute [backing.Removed], and keeps its object in the store
// and in the manifest. That ends in one of these ways:
//
//   - A file gets the name again, and takes the marker over as a suspect. [Transfers.PutBack] does so.
//   - The segment is at an end of the log, and a broker serves that log after a startup without it.
//   - The directory is removed, or an operator gives up the object.

// A Missing describes a missing segment.
type Missing struct {
	Partition *Partition
	Record    marker.Marker

	// AtEnd is set if no segment precedes it, or none follows it. A symlink counts as a segment on both
	// sides of itself.
	AtEnd bool
	// Disputed is set if the broker may have discarded its records since the removal.
	Disputed bool
	// BrokerMustStop is set if a broker runs that would not use the file that is put back. It has loaded
	// the log without the segment, or has it open under another name.
	BrokerMustStop bool

	skipped bool
}

// Name returns the segment's file name.
func (m Missing) Name() string { return backing.SegmentName(m.Record.Start) }

// Missing returns the missing segments, ordered by partition and base offset.
func (d *Damage) Missing() (all []Missing) {
	for _, dir := range d.missing.dirs() {
		p := d.table.loadedPartition(dir)
		if p == nil || !p.isKafkaReplica() {
			continue
		}
		entries := d.missing.in(dir)
		linked := p.symlinkedSegments(entries)
		for _, e := range entries {
			all = append(all, d.describeMissing(p, e, linked))
		}
	}
	slices.SortStableFunc(all, func(a, b Missing) int { return cmp.Compare(a.Partition.Path(), b.Partition.Path()) })
	return all
}

// MissingStarts returns the ascending base offsets of the partition's missing segments.
func (p *Partition) MissingStarts() (starts []uint64) {
	for _, e := range p.table.damage.missing.in(p.dir) {
		starts = append(starts, e.rec.Start)
	}
	return starts
}

// symlinkedSegments returns the ascending base offsets of the missing segments whose name a symlink has.
// Kafka follows such a link, so its log still has that segment.
func (p *Partition) symlinkedSegments(entries []missingEntry) (starts []uint64) {
	names, err := p.fileNames()
	slices.Sort(names)
	for _, e := range entries {
		_, hasName := slices.BinarySearch(names, backing.SegmentName(e.rec.Start))
		if hasName || err != nil { // after an error, no object may be given up
			starts = append(starts, e.rec.Start)
		}
	}
	return starts
}

// describeMissing describes an entry. linked is the result of [Partition.symlinkedSegments].
func (d *Damage) describeMissing(p *Partition, e missingEntry, linked []uint64) Missing {
	noLinkBefore := len(linked) == 0 || e.rec.Start < linked[0]
	noLinkAfter := len(linked) == 0 || e.rec.Start > linked[len(linked)-1]
	m := Missing{Partition: p, Record: e.rec, Disputed: e.disputed, skipped: e.skipped}

	d.table.mu.RLock()
	entries := p.segments.entries
	i, _ := p.segments.find(e.rec.Start)
	isFirst := i == 0 && len(p.cleaner.swaps) == 0 // during a swap, the first segment has another name
	isLast := i == len(entries)
	m.AtEnd = (isFirst && noLinkBefore) || (isLast && noLinkAfter)
	brokerRuns := len(entries) > 0 && entries[len(entries)-1].file.Writable()
	d.table.mu.RUnlock()

	if brokerRuns {
		_, isOpen := d.table.unlinked.retainedInode(e.rec)
		m.BrokerMustStop = e.skipped || !isOpen
	}
	return m
}

// isKafkaReplica reports whether Kafka serves the directory, as opposed to a deleted, stray or future one.
func (p *Partition) isKafkaReplica() bool {
	_, path, broker := p.savedState()
	if broker == nil || broker.Kind() != layout.Kafka {
		return false
	}
	_, excluded := broker.Classify(path)
	return excluded == "" && !broker.Moving(path)
}

// becomesMissing reports whether a locked name is a missing segment once it is gone.
func (ns *Namespace) becomesMissing(l *lockedName) bool {
	start, isSegment := backing.SegmentBaseOffset(l.name)
	if !isSegment || l.file == nil || !l.file.hasMarker() || l.file.rec.Start != start {
		return false
	}
	p := ns.table.loadedPartition(l.dir.Handle)
	return p != nil && p.expectsRenames()
}

// expectsRenames reports whether the broker would rename a segment of the partition before it removes it.
func (p *Partition) expectsRenames() bool {
	if !p.isKafkaReplica() {
		return false
	}

	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	return len(p.cleaner.swaps) == 0 // LogLoader unlinks the segments that an interrupted swap replaces
}

// unlinkKeepingMarker is unlinkLocked for a segment that becomes missing. N.uploaded has its attribute
// before the name is gone, so that a crash leaves either the segment or a missing one.
func (ns *Namespace) unlinkKeepingMarker(l *lockedName) error {
	f := l.file
	rec := *f.rec
	if f.state == Evicting {
		if err := ns.markers.undoEviction(f); err != nil {
			return err
		}
		l.backingName = l.name
	}

	hasMarkerFile := f.transferInfo().markerLink == l.link()
	if f.state == Rehydrating && hasMarkerFile && len(f.links) > 1 {
		if err := ns.moveMarkerToOtherLink(l); err != nil {
			return err
		}
		hasMarkerFile = false
	}

	// A new marker is younger than the neighbors that have changed before the removal; see [evidence].
	isIntact := f.state == Uploaded && !ns.damage.isSuspect(f)
	if hasMarkerFile && !isIntact {
		ns.damage.record(f, backing.Removed)
	} else if !ns.writeMissingMarker(l.dir, rec) {
		return ns.unlinkLocked(l) // an operator must be able to free a full disk
	}

	if l.stat.Nlink == 1 { // also a local file, so that it can get its name back
		ns.unlinked.retain(f)
	}
	if err := ns.disk.Step("unlink:name", func() error { return durable.Unlink(l.dir.FD, l.backingName) }); err != nil {
		ns.unlinked.unretain(f)
		return err
	}

	// The entry comes first, so that the object has a reference at all times.
	ns.damage.missing.add(l.dir.Handle, missingEntry{rec: rec})
	if f.state == Uploaded && hasMarkerFile {
		ns.markers.forgetMarker(f)
	}
	ns.table.removeName(f, l.link())
	return nil
}

// keepMarkerOfRenamed records a missing segment after a rename, with which the marker has moved.
func (ns *Namespace) keepMarkerOfRenamed(d Dir, rec marker.Marker) {
	if ns.writeMissingMarker(d, rec) {
		ns.damage.missing.add(d.Handle, missingEntry{rec: rec})
	}
}

// writeMissingMarker writes N.uploaded for a missing segment, and reports whether it has.
func (ns *Namespace) writeMissingMarker(d Dir, rec marker.Marker) bool {
	name := backing.SegmentName(rec.Start)
	err := ns.disk.Step("missing:record", func() error { return writeSuspectMarker(d.FD, name, rec, backing.Removed) })
	if err != nil {
		ns.log.Error("cannot record that a segment was removed, and not by the broker; only the backup keeps it",
			"segment", name, "err", err, alert.Event())
	}
	return err == nil
}

// noteNameIsBack is called when a file has got the name of a segment. The caller holds the file's lock
// exclusively.
func (d *Damage) noteNameIsBack(f *File, dir Dir, start uint64) {
	e, wasMissing := d.missing.take(dir.Handle, start)
	if !wasMissing {
		return
	}
	name := backing.SegmentName(start)

	if f.state == Local {
		f.setState(Uploaded, byOperation)
		f.rec = new(e.rec)
		f.changes.Add(1)
		*f.ensureTransfer() = fileTransfer{markerLink: newLink(dir.Handle, name), written: true, origin: backing.Removed}
		d.Suspect(f)
		return
	}

	// The file has brought its own marker. After an error, the next mount and the orphan sweep clean up.
	if keyOf(*f.rec) != keyOf(e.rec) {
		_ = d.table.deletions.CopyMarker("missing:tombstone", e.rec)
	}
	if f.state == Rehydrating && f.transferInfo().markerLink == (link{}) { // an inherited inode; see relink
		f.ensureTransfer().markerLink = newLink(dir.Handle, name)
	}
	if f.state == Remote && durable.SyncDir(dir.FD) == nil {
		_ = d.disk.Step("missing:back", func() error { return durable.Unlink(dir.FD, backing.UploadedName(name)) })
	}
}

// noteLoading is called when a segment that was not open for writing is opened so. For the last segment of
// a log that is a broker's startup, unless the segment is new. A new one shows a startup if a missing
// segment follows it, because the broker uses those offsets again.
func (d *Damage) noteLoading(l link, created bool) {
	entries := d.missing.in(l.dir())
	if len(entries) == 0 {
		return
	}
	d.table.mu.RLock()
	_, opened, isSegment := d.table.entryOf(l)
	d.table.mu.RUnlock()
	restartsLog := opened.start < entries[len(entries)-1].rec.Start
	if !isSegment || !opened.active || (created && !restartsLog) {
		return
	}

	for _, e := range entries {
		if !e.skipped {
			d.missing.update(l.dir(), e.rec.Start, func(e *missingEntry) { e.skipped = true })
			d.recordAt(newLink(l.dir(), backing.SegmentName(e.rec.Start)), backing.RemovedAndSkipped)
		}
	}
}

// endPassed is called when the broker shows that it serves its partitions. It gives up the missing
// segments that are outside of the logs which the broker has loaded.
func (d *Damage) endPassed() {
	passed := slices.DeleteFunc(d.Missing(), func(m Missing) bool { return !m.AtEnd || !m.skipped })
	if len(passed) == 0 {
		return
	}

	named := d.table.namedUploads()
	for _, m := range passed[:min(len(passed), maxResumed)] {
		if err := d.endMissing(m, named[keyOf(m.Record)]); err != nil {
			d.log.Warn("cannot remove the marker of a removed segment; it remains until the next mount",
				"segment", join(m.Partition.Path(), m.Name()), "err", err)
		}
	}
}

// tombstoneUnowned turns an N.uploaded without a segment file into a tombstone. A renamed segment may have
// left one already, which must stay because it may be the inode of an open file.
func (ms *markerSteps) tombstoneUnowned(step string, dir int, name string, rec marker.Marker) error {
	if _, err := ms.deletions.Inode(rec); err != nil {
		return ms.deletions.MoveMarker(step, dir, name, rec)
	}
	defer ms.deletions.Unblock()
	return ms.disk.Step(step, func() error { return durable.Unlink(dir, name) })
}

// endMissing removes the marker of a missing segment. renamed is set if a file has the same marker.
func (d *Damage) endMissing(m Missing, renamed bool) error {
	p := m.Partition
	dir, err := d.disk.OpenDir(p.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)

	if _, ok := d.missing.take(p.dir, m.Record.Start); !ok {
		return nil
	}
	d.table.mu.Lock()
	p.markDirty()
	d.table.mu.Unlock()

	name := backing.UploadedName(m.Name())
	if renamed {
		return d.disk.Step("missing:back", func() error { return durable.Unlink(dir, name) })
	}
	return d.markers.tombstoneUnowned("missing:tombstone", dir, name, m.Record)
}
