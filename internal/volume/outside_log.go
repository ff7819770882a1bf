package volume

import (
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/volume/history"
)

// A file keeps its object when it leaves its log. Kafka renames a segment or a whole replica a minute
// before it unlinks the files, and an operator can give a segment any name. A volume can be
// decommissioned only after the former files are removed and the latter are local.

// isDeletedByBroker reports whether Kafka never reads the file with a name again, and would unlink it
// after its next startup. The caller holds Table.mu.
func (t *Table) isDeletedByBroker(l link) bool {
	if t.broker == nil || t.broker.Kind() != layout.Kafka {
		return false
	}
	_, suffix, _ := segment.ParseBaseOffset(l.name)
	p := t.partitions[l.dir()]
	return suffix == bucket.LogSuffix+history.DeletedSuffix || (p != nil && p.reason == layout.Deleted)
}

// filesOutsideLogs returns the files that are not [Local], and are no segments of a log. It returns the
// names that the broker has deleted separately from the files that have other names.
func (t *Table) filesOutsideLogs() (deleted []link, others []Segment) {
	isSegment := func(l link) bool {
		p, _, ok := t.entryOf(l)
		return ok && p.reason != layout.Deleted
	}
	for _, f := range t.allFiles() {
		f.mu.RLock()
		t.mu.RLock()
		if f.state != Local {
			before := len(deleted)
			for _, l := range f.links {
				if t.isDeletedByBroker(l) {
					deleted = append(deleted, l)
				}
			}
			if len(deleted)-before < len(f.links) && !slices.ContainsFunc(f.links, isSegment) {
				others = append(others, Segment{File: f, Start: f.rec.Start, State: f.state, Record: *f.rec})
			}
		}
		t.mu.RUnlock()
		f.mu.RUnlock()
	}
	return deleted, others
}

// RenamedSegments returns the former segments that are not [Local], and that the broker has not deleted.
func (t *Table) RenamedSegments() []Segment {
	_, others := t.filesOutsideLogs()
	return others
}

// unlinkDeleted completes the deletions of a stopped broker, for the files that are not [Local]. A
// download would be in vain, and a deleted topic may not fit the disk.
func (ns *Namespace) unlinkDeleted() error {
	deleted, _ := ns.table.filesOutsideLogs()
	for _, l := range deleted {
		fd, err := ns.disk.OpenDir(l.dir())
		if err != nil {
			return err
		}
		err = ns.Unlink(Dir{FD: fd, Handle: l.dir()}, l.name)
		_ = unix.Close(fd)
		if err != nil {
			return err
		}

		// The broker may have stopped before it renamed the index, which is no hole.
		start, _, _ := segment.ParseBaseOffset(l.name)
		ns.table.mu.Lock()
		if p := ns.table.partitions[l.dir()]; p != nil {
			p.removed.add(start)
		}
		ns.table.mu.Unlock()
	}
	return nil
}
