package volume

import (
	"errors"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
)

// undoEviction undoes an eviction that has not truncated the inode yet. It renames N.remote back to
// N.log, and sets the state Uploaded. The caller holds the file's lock exclusively.
func (ms *markerSteps) undoEviction(f *File) error {
	return ms.restoreLocalNames("evict:back", f, Uploaded, byOperation)
}

// restoreLocalNames renames every link of a file from N.remote back to N.log, and sets the given
// state. The inode must have the data. The link with the N.uploaded is renamed first, because as
// long as that link is named N.remote, crash recovery may turn the inode into a marker under all of
// its names.
func (ms *markerSteps) restoreLocalNames(step string, f *File, state State, by stateCause) error {
	if i := slices.Index(f.links, f.transferInfo().markerLink); i > 0 {
		f.links[0], f.links[i] = f.links[i], f.links[0]
	}
	for _, l := range f.links {
		if err := ms.disk.Step(step, func() error { return ms.restoreLocalName(f, l) }); err != nil {
			return err
		}
	}
	// Set the state before the fsyncs, because the names have changed even if an fsync fails.
	f.setState(state, by)
	if rare := f.rare(); rare != nil {
		rare.hasNonSegmentName.Store(false)
	}
	ms.table.fileChangedLocked(f)
	for _, l := range f.links {
		if err := ms.disk.SyncDir(l.dir()); err != nil {
			return err
		}
	}
	return nil
}

// restoreLocalName renames one link from N.remote back to N.log. It succeeds if the link was
// already renamed.
func (ms *markerSteps) restoreLocalName(f *File, l link) error {
	dir, err := ms.disk.OpenDir(l.dir())
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	err = ms.disk.Swap(l.dir(), func() error {
		return linux.Rename(dir, backing.RemoteName(l.name), dir, l.name, unix.RENAME_NOREPLACE)
	})
	if err == nil {
		ms.startFiles.Remove(dir, l.name)
	}
	if errors.Is(err, unix.ENOENT) {
		if h, herr := linux.HandleAt(dir, l.name); herr == nil && h == f.handle {
			return nil
		}
	}
	return err
}
