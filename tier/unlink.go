package tier

import (
	"errors"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/marker"
)

// lockedName is a name together with its file, whose lock is held exclusively.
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

// lockName resolves a name and takes its file's lock. The name may change below until
// the lock is there, so it is looked at again.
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

// quarantineIfUnexpected quarantines a file that has the name of a marker and is known as
// local: its bytes are a record's or nobody's, and not for the broker.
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

// Unlink removes a name of a file that is no directory. The object of an uploaded
// or remote segment goes after the grace, and not before the last open handle. It
// never waits for the store.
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
	st, was := l.stat, l.file.state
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
	return nil
}

// unlinkLocked removes one name of a locked file, with what stands beside it.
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

// unlinkRehydrating removes the name that the record of a file stands beside which is
// being brought back. The inode is no marker now, so the name goes first: a record
// beside nothing becomes a tombstone at the next start.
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
		err = v.deletions.MoveMarker("unlink:tombstone", l.dir.FD, source.UploadedName(l.name), f.rec)
	}
	if err != nil {
		v.log.Error("cannot remove the marker of a deleted segment; it remains until the next mount", "segment", l.name, "err", err)
	}
	return nil
}

// moveMarkerToOtherLink gives the record of a file that is being filled, and that is about
// to lose the name it stands beside, to another name.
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
		return durable.Rename(l.dir.FD, source.UploadedName(l.name), dir, source.UploadedName(next.name))
	})
	if err == nil {
		f.ensureTransfer().markerLink = next
	}
	return err
}

// tombstoneUpload turns the record beside an uploaded file into a tombstone, after
// which the file is local: the object is not of its bytes any more, or will not
// be. The caller holds the file's lock exclusively.
func (v *Volume) tombstoneUpload(step string, f *File) error {
	dir, err := v.openDir(f.transferInfo().markerLink.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	if err := v.deletions.MoveMarker(step, dir, source.UploadedName(f.transferInfo().markerLink.name), f.rec); err != nil {
		return err
	}
	f.setState(Local, byOperation)
	f.rec = marker.Record{}
	f.endTransfer()
	v.fileChangedLocked(f)
	return nil
}

// undoEviction takes an eviction back before the inode was emptied: N.remote is N.log
// again, and uploaded. The caller holds the file's lock exclusively.
func (v *Volume) undoEviction(f *File) error {
	return v.restoreLocalNames("evict:back", f, Uploaded, byOperation)
}

// restoreLocalNames gives a file whose inode has its bytes its own name back, in every
// place where it has one. The name that the record stands beside comes first: as
// long as it is N.remote, a start may make the inode a marker under all names.
func (v *Volume) restoreLocalNames(step string, f *File, state State, by stateCause) error {
	if i := slices.Index(f.links, f.transferInfo().markerLink); i > 0 {
		f.links[0], f.links[i] = f.links[i], f.links[0]
	}
	for _, l := range f.links {
		if err := v.step(step, func() error { return v.restoreLocalName(f, l) }); err != nil {
			return err
		}
	}
	// Whatever becomes of the fsyncs: the names are these now.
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

// restoreLocalName gives one name back; one that is back already is no error.
func (v *Volume) restoreLocalName(f *File, l link) error {
	dir, err := v.openDir(l.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	err = v.swap(l.dir, func() error {
		return sys.Rename(dir, source.RemoteName(l.name), dir, l.name, unix.RENAME_NOREPLACE)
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

// Rmdir removes a directory in which the broker sees nothing. What tierfs keeps
// in it goes first: records without a file become tombstones.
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
	// An upload may be writing the partition's hidden file.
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

// removeHiddenFiles empties a directory in which the broker sees nothing of what tierfs
// keeps there; ENOTEMPTY if the broker sees something.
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
		if err != nil && !errors.Is(err, unix.ENOENT) { // a temporary file goes by itself
			return internalError(err)
		}
	}
	return nil
}

func (v *Volume) removeHiddenFile(dir int, name string) error {
	if _, ok := source.VisibleOfUploaded(name); ok {
		return v.tombstoneLeftover(dir, name)
	}
	if name == source.WipeGuard {
		return source.RemoveWipeGuard(dir)
	}
	return v.step("rmdir:hidden", func() error { return sys.Unlink(dir, name, 0) })
}

// tombstoneLeftover makes a record that stands beside no file a tombstone. One that
// cannot be read names no object, and goes.
func (v *Volume) tombstoneLeftover(dir int, name string) error {
	rec, err := marker.Read(dir, name)
	if err != nil {
		v.log.Warn("removing an unreadable marker that has no segment file", "record", name, "err", err)
		return sys.Unlink(dir, name, 0)
	}
	return v.deletions.MoveMarker("leftover:tombstone", dir, name, rec)
}

// forgetPartition takes the partition of a removed directory out of the catalog.
func (v *Volume) forgetPartition(h handle.Handle) {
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
	delete(v.partitions, h)
}
