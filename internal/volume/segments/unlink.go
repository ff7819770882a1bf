package segments

import (
	"errors"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/marker"
)

// A lockedName is a resolved name together with its file, whose lock is held exclusively.
type lockedName struct {
	dir  Dir
	name string
	backingEntry
	file *File // nil for names that are not regular files
}

func (l *lockedName) link() link { return link{l.dir.Handle, l.name} }

func (l *lockedName) unlock() {
	if l.file != nil {
		l.file.mu.Unlock()
		l.file.Release()
	}
}

// lockName resolves a name and locks its file exclusively. The backing file can be renamed until
// the lock is held, so the name is resolved again under the lock.
func (v *Volume) lockName(d Dir, name string) (*lockedName, error) {
	if v.Reserves(d, name) {
		return nil, unix.ENOENT
	}
	for {
		e, h, err := v.resolve(d, name)
		if err != nil {
			return nil, err
		}
		l := &lockedName{dir: d, name: name, backingEntry: e}
		if !e.regular() {
			return l, nil
		}
		l.file = v.FileOf(h)
		l.file.mu.Lock()
		now, nowHandle, err := v.resolve(d, name)
		if err == nil && nowHandle == h {
			l.backingEntry = now
			v.quarantineIfUnexpected(l)
			return l, nil
		}
		l.unlock()
		if err != nil {
			return nil, err
		}
	}
}

// quarantineIfUnexpected quarantines a file that is named N.remote although its state is Local. Its
// content is a marker or is unknown, and must not be served to the broker.
func (v *Volume) quarantineIfUnexpected(l *lockedName) {
	f := l.file
	if f.state != Local || l.backingName == l.name {
		return
	}
	f.setState(Quarantined, byRecovery)
	f.ensureTransfer().quarantineReason = "its .remote file appeared unexpectedly and matches no known segment"
	v.log.Error("a segment is quarantined: reads of it fail", "segment", l.name, "reason", f.transferInfo().quarantineReason)
	v.addName(f, l.dir, l.name)
}

// Unlink removes a name that is not a directory. The object of an uploaded or remote segment is
// deleted after the grace period, and not before the last descriptor is closed. Unlink never waits
// for the store.
func (v *Volume) Unlink(d Dir, name string) error {
	if err := v.scanner.ensureDir(d); err != nil {
		return err
	}
	l, err := v.lockName(d, name)
	if err != nil {
		return err
	}
	defer l.unlock()
	if l.backingEntry.dir() {
		return unix.EISDIR
	}
	if l.file == nil {
		return sys.Unlink(d.FD, name, 0)
	}
	remote := l.file.state.remoteNamed()
	st := l.stat
	was := l.file.state
	l.file.adjustStat(&st)
	if err := v.unlinkLocked(l); err != nil {
		return internalError(err)
	}
	if l.stat.Nlink == 1 {
		v.logBrokerDeletion(d, name, st.Size, was)
	}
	if remote {
		v.startFiles.remove(d.FD, name)
	}
	v.tombstoneHoleMarker(d, name)
	v.forgetSwap(d, name)
	return nil
}

// unlinkLocked removes one name of a locked file. If the name has the file's marker, the marker
// becomes a tombstone.
func (v *Volume) unlinkLocked(l *lockedName) error {
	f := l.file
	if f.state == Leaving {
		if err := v.undoEviction(f); err != nil {
			return err
		}
		l.backingName = l.name
	}
	gone := false
	switch {
	case f.state == Uploaded && f.transferInfo().markerLink == l.link():
		if err := v.tombstoneUpload("unlink:tombstone", f); err != nil {
			return err
		}
	case f.state == Remote && l.stat.Nlink == 1:
		if err := v.deletions.MoveMarker("unlink:remote", l.dir.FD, l.backingName, f.rec); err != nil {
			return err
		}
		gone = true
	case f.state == Filling && f.transferInfo().markerLink == l.link():
		return v.unlinkRehydrating(l)
	}
	if !gone {
		if err := v.step("unlink:name", func() error { return sys.Unlink(l.dir.FD, l.backingName, 0) }); err != nil {
			return err
		}
	}
	v.removeName(f, l.link())
	return nil
}

// unlinkRehydrating removes the name that has the N.uploaded of a file in the state Filling. The
// inode is not a marker at this time, so the name is removed before the tombstone is written. After
// a crash in between, the next mount turns the leftover N.uploaded into a tombstone.
func (v *Volume) unlinkRehydrating(l *lockedName) error {
	f := l.file
	if len(f.links) > 1 {
		if err := v.moveMarkerToOtherLink(l); err != nil {
			return err
		}
	} else {
		v.unlinked.retain(f)
	}
	if err := v.step("unlink:name", func() error { return sys.Unlink(l.dir.FD, l.backingName, 0) }); err != nil {
		v.unlinked.unretain(f)
		return err
	}
	v.removeName(f, l.link())
	if len(f.links) > 0 {
		return nil
	}
	err := durable.SyncDir(l.dir.FD)
	if err == nil {
		err = v.deletions.MoveMarker("unlink:tombstone", l.dir.FD, backing.UploadedName(l.name), f.rec)
	}
	if err != nil {
		v.log.Error("cannot remove the marker of a deleted segment; it remains until the next mount", "segment", l.name, "err", err)
	}
	return nil
}

// moveMarkerToOtherLink moves the N.uploaded of a file in the state Filling to another hard link,
// because the link l is about to be removed.
func (v *Volume) moveMarkerToOtherLink(l *lockedName) error {
	f := l.file
	i := slices.IndexFunc(f.links, func(other link) bool { return other != f.transferInfo().markerLink })
	next := f.links[i]
	dir, err := v.openDir(next.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	err = v.step("unlink:record", func() error {
		return durable.Rename(l.dir.FD, backing.UploadedName(l.name), dir, backing.UploadedName(next.name))
	})
	if err == nil {
		f.ensureTransfer().markerLink = next
	}
	return err
}

// tombstoneUpload turns the N.uploaded of an uploaded file into a tombstone, and sets the state
// Local. It is called when the object no longer matches the file, or is about to stop matching. The
// caller holds the file's lock exclusively.
func (v *Volume) tombstoneUpload(step string, f *File) error {
	dir, err := v.openDir(f.transferInfo().markerLink.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	if err := v.deletions.MoveMarker(step, dir, backing.UploadedName(f.transferInfo().markerLink.name), f.rec); err != nil {
		return err
	}
	f.setState(Local, byOperation)
	f.rec = marker.Record{}
	f.endTransfer()
	v.fileChangedLocked(f)
	return nil
}

// undoEviction undoes an eviction that has not truncated the inode yet. It renames N.remote back to
// N.log, and sets the state Uploaded. The caller holds the file's lock exclusively.
func (v *Volume) undoEviction(f *File) error {
	return v.restoreLocalNames("evict:back", f, Uploaded, byOperation)
}

// restoreLocalNames renames every link of a file from N.remote back to N.log, and sets the given
// state. The inode must have the data. The link with the N.uploaded is renamed first, because as
// long as that link is named N.remote, crash recovery may turn the inode into a marker under all of
// its names.
func (v *Volume) restoreLocalNames(step string, f *File, state State, by stateCause) error {
	if i := slices.Index(f.links, f.transferInfo().markerLink); i > 0 {
		f.links[0], f.links[i] = f.links[i], f.links[0]
	}
	for _, l := range f.links {
		if err := v.step(step, func() error { return v.restoreLocalName(f, l) }); err != nil {
			return err
		}
	}
	// Set the state before the fsyncs, because the names have changed even if an fsync fails.
	f.setState(state, by)
	if use := f.use.Load(); use != nil {
		use.hasNonSegmentName.Store(false)
	}
	v.fileChangedLocked(f)
	for _, l := range f.links {
		if err := v.syncDir(l.dir); err != nil {
			return err
		}
	}
	return nil
}

// restoreLocalName renames one link from N.remote back to N.log. It succeeds if the link was
// already renamed.
func (v *Volume) restoreLocalName(f *File, l link) error {
	dir, err := v.openDir(l.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	err = v.swap(l.dir, func() error {
		return sys.Rename(dir, backing.RemoteName(l.name), dir, l.name, unix.RENAME_NOREPLACE)
	})
	if err == nil {
		v.startFiles.remove(dir, l.name)
	}
	if errors.Is(err, unix.ENOENT) {
		if h, herr := handle.At(dir, l.name); herr == nil && h == f.handle {
			return nil
		}
	}
	return err
}

func (v *Volume) syncDir(h handle.Handle) error {
	dir, err := v.openDir(h)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	return durable.SyncDir(dir)
}

// Rmdir removes a directory that looks empty to the broker. It first removes tierfs' hidden files
// in the directory, and turns markers without a segment file into tombstones.
func (v *Volume) Rmdir(d Dir, name string) error {
	if v.Reserves(d, name) {
		return unix.ENOENT
	}
	if err := v.scanner.ensureSubdir(d, name); err != nil {
		return err
	}
	h, err := handle.At(d.FD, name)
	if err != nil {
		return err
	}
	err = sys.Unlink(d.FD, name, unix.AT_REMOVEDIR)
	// Retry, because an upload may be writing the partition's state file.
	for try := 0; try < rmdirTries && notEmpty(err); try++ {
		if err = v.removeHiddenFiles(d, name); err != nil {
			break
		}
		err = v.step("rmdir", func() error { return sys.Unlink(d.FD, name, unix.AT_REMOVEDIR) })
	}
	if err == nil {
		v.forgetPartition(h)
	}
	return err
}

const rmdirTries = 10

func notEmpty(err error) bool { return errors.Is(err, unix.ENOTEMPTY) || errors.Is(err, unix.EEXIST) }

// removeHiddenFiles removes tierfs' own files from a directory. It fails with ENOTEMPTY, and
// removes nothing, if the directory has an entry that the broker can see.
func (v *Volume) removeHiddenFiles(d Dir, name string) error {
	fd, err := sys.Open(d.FD, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	var names []string
	err = v.Unswapped(fd, func() (err error) {
		names, err = sys.Names(fd)
		return err
	})
	if err != nil {
		return err
	}
	for _, n := range names {
		if _, ok := v.visibleName(Dir{FD: fd}, n); ok {
			return unix.ENOTEMPTY
		}
	}
	for _, n := range names {
		err := v.removeHiddenFile(fd, n)
		if err != nil && !errors.Is(err, unix.ENOENT) { // a temporary file may have disappeared
			return internalError(err)
		}
	}
	return nil
}

func (v *Volume) removeHiddenFile(dir int, name string) error {
	if _, ok := backing.VisibleOfUploaded(name); ok {
		return v.tombstoneLeftover(dir, name)
	}
	if name == backing.WipeGuard {
		return backing.RemoveWipeGuard(dir)
	}
	return v.step("rmdir:hidden", func() error { return sys.Unlink(dir, name, 0) })
}

// tombstoneLeftover turns an N.uploaded without a segment file into a tombstone. An unreadable
// marker identifies no object, and is removed.
func (v *Volume) tombstoneLeftover(dir int, name string) error {
	rec, err := marker.Read(dir, name)
	if err != nil {
		v.log.Warn("removing an unreadable marker that has no segment file", "record", name, "err", err)
		return sys.Unlink(dir, name, 0)
	}
	return v.deletions.MoveMarker("leftover:tombstone", dir, name, rec)
}

// forgetPartition removes the partition of a deleted directory from the catalog.
func (v *Volume) forgetPartition(h handle.Handle) {
	retained := false // see retainsForManifest
	defer func() {
		if retained {
			v.deletions.Reconsider()
		}
	}()
	v.mu.Lock()
	defer v.mu.Unlock()
	p := v.partitions[h]
	if p == nil {
		return
	}
	if len(p.holes) > 0 {
		v.deletions.Unblock()
	}
	if inc := p.state.ID(); !inc.IsZero() {
		v.deletions.AddVacant(inc)
	}
	retained = p.cleaner.uploaded || p.cleaner.released
	p.setUploadedCompacted(false)
	delete(v.partitions, h)
}
