package volume

import (
	"errors"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/metrics/alert"
)

// addName adds a new name of a file to the segment table. The caller holds the file's lock.
func (t *Table) addName(f *File, d Dir, name string) {
	l := newLink(d.Handle, name)
	start, suffix, ok := segment.ParseBaseOffset(name)
	if !ok && f.state.remoteNamed() {
		f.ensureRare().hasNonSegmentName.Store(true)
	}
	if !ok && f.state == Local {
		f.removeLink(l)
		t.disqualifyByName(d, name)
		t.updateInTable(f)
		return
	}
	f.addLink(l)
	if ok && suffix == bucket.LogSuffix {
		t.damage.noteNameIsBack(f, d, start)
		t.addSegment(f, d, start)
	}
	t.disqualifyByName(d, name)
	t.updateInTable(f)
}

// addSegment adds a segment to its partition, and creates the partition if necessary.
func (t *Table) addSegment(f *File, d Dir, start uint64) {
	p := t.loadedPartition(d.Handle)
	if p == nil {
		path, err := t.disk.PathOf(d.FD)
		if err != nil {
			t.log.Error("cannot resolve the path of a directory; its segments are not tiered", "err", err, alert.Event())
			return
		}
		p = t.ensurePartition(d, path)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	p.setSegment(start, f)
	p.forgetHole(start)
}

// disqualifyByName records that a partition is not tiered, if a file of this name shows that the broker
// compacts it or tiers it itself.
func (t *Table) disqualifyByName(d Dir, name string) {
	rules := t.Broker()
	if rules == nil {
		return
	}
	why := rules.Disqualifies(name)
	if why == "" {
		return
	}
	path, err := t.disk.PathOf(d.FD)
	if err == nil {
		p := t.ensurePartition(d, path)
		if why == layout.Compaction {
			t.compaction.noteCleanerFile(p, name)
			err = t.compaction.recordPass(p)
		}
		err = errors.Join(p.disqualify(why), err)
	}
	if err != nil {
		t.log.Error("cannot persist that a partition is excluded from tiering", "partition", path, "reason", why, "err", err, alert.Event())
	}
}

// removeName removes a name of a file from the segment table. The caller holds the file's lock.
func (t *Table) removeName(f *File, l link) {
	f.removeLink(l)
	t.mu.Lock()
	defer t.mu.Unlock()
	if start, ok := backing.SegmentBaseOffset(l.name); ok {
		if p := t.partitions[l.dir()]; p != nil {
			p.removeSegment(start, f)
		}
	}
	t.recheckHole(l)
	if f.state == Quarantined {
		t.deletions.Unblock()
	}
	t.updateInTableLocked(f)
}

// renameInTable updates the segment table after a file was renamed. The caller holds the file's
// lock.
func (t *Table) renameInTable(f *File, old link, to nameIn) {
	t.mu.Lock()
	if start, ok := backing.SegmentBaseOffset(old.name); ok {
		if p := t.partitions[old.dir()]; p != nil {
			p.removeSegment(start, f)
		}
	}
	t.recheckHole(old)
	t.mu.Unlock()
	f.moveLink(old, to.link())
	t.addName(f, to.dir, to.name)
}

// updateInTable keeps a file in Table.files as long as the segment table needs it, which is the
// case if the file is a segment or has a marker.
func (t *Table) updateInTable(f *File) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.updateInTableLocked(f)
}

func (t *Table) updateInTableLocked(f *File) {
	f.inTable = f.state != Local && len(f.links) > 0
	for _, l := range f.links {
		if _, ok := backing.SegmentBaseOffset(l.name); ok {
			f.inTable = true
		}
	}
	t.dropIfUnused(f)
}
