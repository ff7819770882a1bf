package volume

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/reader"
	"github.com/tierfs/tierfs/metrics/alert"
)

// Damage keeps track of the suspects: the files in the state Uploaded that may differ from their
// objects. A suspect keeps its marker, so the manifests, the references and the history continue to
// name the good object, while reads and writes go to the disk. [Damage.Examine] finds out what has
// happened to it, and [Transfers.Repair] evicts it to the object. All methods may be called in parallel.
type Damage struct {
	table     *Table
	markers   *markerSteps
	disk      *disk.Disk
	reader    *reader.Reader
	writeback *writeback
	log       *slog.Logger
	removals  *Removals
	names     *Namespace
	wake      chan struct{} // capacity 1
	missing   missingSet

	mu       sync.Mutex // guards suspects; a leaf
	suspects map[*File]suspectState
}

// suspectState is what is known about a suspect.
type suspectState struct {
	finding  finding // of the last examination
	examined int64   // the change counter, plus 1, at that examination; 0 if there was none
	next     uint64  // the base offset of the following segment at that examination
	// contained is set if the object has all valid batches that the file had at that examination.
	contained bool
	// reopened is set if the broker has opened the file since it became a suspect.
	reopened bool
}

// appliesTo reports whether neither a sealed segment nor its place in the log has changed since the
// last examination. The broker can truncate the log to the end of a segment without a write to it.
func (state suspectState) appliesTo(s Segment) bool {
	return state.examined == s.File.Changes()+1 && !s.Active && state.next == s.Next
}

// A Suspect is a segment that may differ from its object.
type Suspect struct {
	Partition *Partition
	Segment

	Examined bool // it has not changed since its last examination
	Damaged  bool // that examination has found damage
	// Repairable is set if the object may replace the damaged file, and Disputed if only an operator can
	// decide that. Neither may be set until [Damage.Compare] has run.
	Repairable, Disputed bool
	// Corrupt is set if a repair needs no command: the file is unreadable or fails its checksums,
	// although the mount has seen no write.
	Corrupt bool
	// WrongSizeLoaded is set if a running broker has opened the file while it had the wrong size.
	WrongSizeLoaded bool
}

// C receives when there is a new suspect.
func (d *Damage) C() <-chan struct{} { return d.wake }

// Suspect has an uploaded file examined. It does not block, and the caller may hold the file's lock.
func (d *Damage) Suspect(f *File) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, known := d.suspects[f]; known {
		return
	}

	d.suspects[f] = suspectState{}
	select {
	case d.wake <- struct{}{}:
	default:
	}
}

// SuspectFile is [Damage.Suspect] for the segment with a name in the partition with a path.
func (d *Damage) SuspectFile(path, name string) {
	p, ok := d.table.PartitionOf(path)
	if !ok {
		return
	}

	d.table.mu.RLock()
	_, e, ok := d.table.entryOf(newLink(p.dir, name))
	d.table.mu.RUnlock()
	if !ok {
		return
	}

	e.file.mu.RLock()
	defer e.file.mu.RUnlock()
	if e.file.state == Uploaded { // the broker may have truncated the segment since the caller saw it
		d.Suspect(e.file)
	}
}

func (d *Damage) stateOf(f *File) (suspectState, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	state, ok := d.suspects[f]
	return state, ok
}

func (d *Damage) isSuspect(f *File) bool {
	_, ok := d.stateOf(f)
	return ok
}

// update changes the state of a file if that is a suspect.
func (d *Damage) update(f *File, change func(*suspectState)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if state, ok := d.suspects[f]; ok {
		change(&state)
		d.suspects[f] = state
	}
}

func (d *Damage) forget(f *File) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.suspects, f)
}

// noteWritten is called before the first change of an uploaded file whose object stays. The caller
// holds the file's lock exclusively.
func (d *Damage) noteWritten(f *File) {
	if info := f.transferInfo(); !info.written && info.origin == backing.NoDamage {
		d.record(f, backing.Altered)
	}
	f.ensureTransfer().written = true
	d.Suspect(f)
}

// record tells later daemons about the file. If that fails, as on a full disk, they still find the
// change, because it invalidates the stamp. The caller holds the file's lock exclusively.
func (d *Damage) record(f *File, damage backing.Damage) {
	d.recordAt(f.transferInfo().markerLink, damage)
}

func (d *Damage) recordAt(at link, damage backing.Damage) {
	dir, err := d.disk.OpenDir(at.dir())
	if err == nil {
		defer unix.Close(dir)
		err = d.disk.Step("damage:record", func() error { return backing.WriteDamage(dir, at.name, damage) })
	}
	if err != nil {
		d.log.Warn("cannot record whether a segment differs from its object", "segment", at.name, "err", err)
	}
}

// noteOpening is called before a file is opened for writing. created is set if the file is new.
func (d *Damage) noteOpening(f *File, created bool) {
	if !created && f.Writable() { // the broker has it open already
		return
	}
	d.update(f, func(state *suspectState) { state.reopened = !created })

	f.mu.RLock()
	l, named := f.primaryLink()
	f.mu.RUnlock()
	if named {
		d.noteLoading(l, created)
	}
}

// noteRoll is called before a new file becomes the segment with a name. If that seals an uploaded
// segment, the broker has truncated its log to that segment, and may have appended to it. With the
// write-back cache those writes arrive only now, so the segment stays rewritable until an examination
// has flushed it.
func (d *Damage) noteRoll(dir Dir, name string) {
	start, isSegment := backing.SegmentBaseOffset(name)
	p := d.table.loadedPartition(dir.Handle)
	if !isSegment || p == nil {
		return
	}

	var last segmentEntry
	d.table.mu.RLock()
	if n := len(p.segments.entries); n > 0 {
		last = p.segments.entries[n-1]
	}
	d.table.mu.RUnlock()
	if last.file == nil || last.start > start || last.file.State() != Uploaded {
		return
	}

	f := last.file
	f.mu.Lock()
	defer f.mu.Unlock()
	state, _ := d.stateOf(f)
	isDamaged := state.finding.isDamage() || f.transferInfo().written // which a roll must not excuse
	if f.state == Uploaded && !isDamaged {
		f.ensureTransfer().origin = backing.Reactivated
		d.record(f, backing.Reactivated)
		d.Suspect(f)
	}
}

// unsettles reports whether the markers of a compacted log may not describe a version of that log. The
// cleaner may have merged later segments into a suspect, whose old object lacks their records. The
// caller holds Table.mu.
func (d *Damage) unsettles(p *Partition) bool {
	if len(d.missing.in(p.dir)) > 0 {
		return true
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.suspects) > 0 && slices.ContainsFunc(p.segments.entries, func(e segmentEntry) bool {
		state, suspected := d.suspects[e.file]
		return suspected && !state.contained
	})
}

// List returns the suspects that are segments of a log, ordered by partition and base offset.
func (d *Damage) List() (all []Suspect) {
	d.mu.Lock()
	files := slices.Collect(maps.Keys(d.suspects))
	d.mu.Unlock()

	for _, f := range files {
		if s, ok := d.Describe(f); ok && s.Partition.Reason() != layout.Deleted {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(a, b Suspect) int {
		return cmp.Or(cmp.Compare(a.Partition.Path(), b.Partition.Path()), cmp.Compare(a.Start, b.Start))
	})
	return all
}

// Any reports whether there is a suspect, even one that [Damage.List] omits.
func (d *Damage) Any() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.suspects) > 0
}

// Has reports whether a file's last examination has found damage.
func (d *Damage) Has(f *File) bool {
	state, _ := d.stateOf(f)
	return state.finding.isDamage()
}

// Describe returns a file as a suspect, and false if it is none or is no segment.
func (d *Damage) Describe(f *File) (Suspect, bool) {
	f.mu.RLock()
	state, suspected := d.stateOf(f)
	written := f.transferInfo().written
	hasLocalCopy := f.state.hasLocalCopy()
	if !hasLocalCopy { // Suspect cannot check the state, because it takes no lock
		d.forget(f)
	}
	f.mu.RUnlock()

	p, s, isSegment := d.table.segmentOf(f)
	if !suspected || !hasLocalCopy || !isSegment {
		return Suspect{}, false
	}

	suspect := Suspect{
		Partition: p, Segment: s, Damaged: state.finding.isDamage(),
		Examined: state.appliesTo(s), Repairable: state.contained, Disputed: state.finding == disputed,
		Corrupt: state.finding == corrupt && !written,
	}
	if state.reopened && f.Writable() {
		use, err := f.Usage()
		suspect.WrongSizeLoaded = err == nil && use.Size != s.Record.Size
	}
	return suspect, true
}

// segmentOf returns the segment that an uploaded file is. The caller holds no lock.
func (t *Table) segmentOf(f *File) (*Partition, Segment, bool) {
	f.mu.RLock()
	at := f.transferInfo().markerLink
	f.mu.RUnlock()

	t.mu.RLock()
	p, e, ok := t.entryOf(at)
	t.mu.RUnlock()
	if !ok || e.file != f {
		return nil, Segment{}, false
	}
	return p, e.snapshot(), true
}

// beforeSegmentRemoval is called with no lock held before Kafka renames a file in order to delete it.
// Log recovery truncates a corrupt segment, and then removes the later ones in ascending order. These
// have committed records, so they are kept as if an operator had removed them.
func (ns *Namespace) beforeSegmentRemoval(d Dir, name string) {
	start, isSegment := backing.SegmentBaseOffset(name)
	p := ns.table.loadedPartition(d.Handle)
	if !isSegment || p == nil {
		return
	}

	var last segmentEntry // at which the log is about to end
	ns.table.mu.RLock()
	if i, ok := p.segments.find(start); ok && i > 0 && len(p.cleaner.swaps) == 0 {
		last = p.segments.entries[i-1]
	}
	ns.table.mu.RUnlock()

	if ns.damage.isSuspect(last.file) {
		ns.keepAsRemoved(d, backing.SegmentName(last.start))
		ns.keepAsRemoved(d, name)
	}
	if ns.damage.Has(last.file) { // the end of the damage must not look like a repair
		ns.log.Error("the broker cuts its log at a damaged segment; unless another replica has the later records, "+
			"only the backup keeps them (docs/repair.md#removed-files)", "partition", p.Path(), "removed", name, alert.Event())
	}
}
