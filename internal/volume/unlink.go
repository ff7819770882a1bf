package volume

import (
	"context"
	"errors"
	"log/slog"
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/volume/history"
	"github.com/tierfs/tierfs/marker"

	"golang.org/x/sys/unix"
)

// A lockedName is a resolved name together with its file, whose lock is held exclusively.
type lockedName struct {
	dir  Dir
	name string
	backingEntry
	file *File // nil for names that are not regular files
}

func (l *lockedName) link() link { return newLink(l.dir.Handle, l.name) }

func (l *lockedName) unlock() {
	if l.file != nil {
		l.file.mu.Unlock()
		l.file.Release()
	}
}

// lockName resolves a name and locks its file exclusively. The backing file can be renamed until
// the lock is held, so the name is resolved again under the lock.
func (ns *Namespace) lockName(d Dir, name string) (*lockedName, error) {
	if ns.Reserves(d, name) {
		return nil, unix.ENOENT
	}
	for {
		e, h, err := ns.resolve(d, name)
		if err != nil {
			return nil, err
		}
		l := &lockedName{dir: d, name: name, backingEntry: e}
		if !e.regular() {
			return l, nil
		}
		l.file = ns.table.FileOf(h)
		l.file.mu.Lock()
		now, nowHandle, err := ns.resolve(d, name)
		if err == nil && nowHandle == h {
			l.backingEntry = now
			ns.quarantineIfUnexpected(l)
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
func (ns *Namespace) quarantineIfUnexpected(l *lockedName) {
	f := l.file
	if f.state != Local || l.backingName == l.name {
		return
	}
	f.setState(Quarantined, byRecovery)
	f.ensureTransfer().quarantineReason = "its .remote file appeared unexpectedly and matches no known segment"
	ns.log.Error("a segment is quarantined: reads of it fail", "segment", l.name, "reason", f.transferInfo().quarantineReason)
	ns.table.addName(f, l.dir, l.name)
}

// Unlink removes a name that is not a directory. The object of an uploaded or remote segment is
// deleted after the grace period, and not before the last descriptor is closed. Unlink never waits
// for the store.
func (ns *Namespace) Unlink(d Dir, name string) error {
	if err := ns.scanner.ensureDir(d); err != nil {
		return err
	}

	// The backup's history must retain the upload before it has a tombstone.
	ns.removals.beforeUnlink(d, name)
	ns.beforeManualRemoval(d, name)

	l, err := ns.lockName(d, name)
	if err != nil {
		return err
	}
	defer l.unlock()
	if l.backingEntry.dir() {
		return unix.EISDIR
	}
	if l.file == nil {
		return linux.Unlink(d.FD, name, 0)
	}

	// Note the state and the size that the broker sees, before the unlink changes them.
	st := l.stat
	was := l.file.state
	l.file.adjustStat(d.FD, l.backingName, &st)

	unlink := ns.unlinkLocked
	if ns.becomesMissing(l) {
		unlink = ns.unlinkKeepingMarker
	}
	if err := unlink(l); err != nil {
		return internalError(err)
	}

	if l.stat.Nlink == 1 {
		ns.logBrokerDeletion(d, name, st.Size, was)
	}
	if was.remoteNamed() {
		ns.startFiles.Remove(d.FD, name)
	}
	ns.tombstoneHoleMarker(d, name)
	ns.compaction.forgetSwap(d, name)
	return nil
}

// unlinkLocked removes one name of a locked file. If the name has the file's marker, the marker
// becomes a tombstone, from which package deletion later deletes the object.
func (ns *Namespace) unlinkLocked(l *lockedName) error {
	f := l.file

	// An evicting file still has its data, so it can be unlinked as an uploaded one.
	if f.state == Evicting {
		if err := ns.markers.undoEviction(f); err != nil {
			return err
		}
		l.backingName = l.name
	}

	// Of several hard links, only one has N.uploaded next to it.
	hasMarkerFile := f.transferInfo().markerLink == l.link()
	switch {
	case f.state == Uploaded && hasMarkerFile:
		// The tombstone comes first. A crash then leaves a local segment, and not a marker without
		// a file, which looks like lost data.
		if err := ns.markers.endUpload("unlink:tombstone", f, byLastName); err != nil {
			return err
		}

	case f.state == Remote && l.stat.Nlink == 1:
		// The inode is the marker, so one rename removes its last name and creates the tombstone.
		if err := ns.deletions.MoveMarker("unlink:remote", l.dir.FD, l.backingName, *f.rec); err != nil {
			return err
		}
		ns.table.removeName(f, l.link())
		return nil

	case f.state == Rehydrating && hasMarkerFile:
		return ns.unlinkRehydrating(l)
	}

	unlink := func() error { return linux.Unlink(l.dir.FD, l.backingName, 0) }
	if err := ns.disk.Step("unlink:name", unlink); err != nil {
		return err
	}
	ns.table.removeName(f, l.link())
	return nil
}

// unlinkRehydrating removes the name that has the N.uploaded of a file in the state Rehydrating.
// The inode is not a marker at this time, so the name is removed before the tombstone is written.
// After a crash in between, the next mount turns the leftover N.uploaded into a tombstone.
func (ns *Namespace) unlinkRehydrating(l *lockedName) error {
	f := l.file
	if len(f.links) > 1 {
		if err := ns.moveMarkerToOtherLink(l); err != nil {
			return err
		}
	} else {
		ns.unlinked.retain(f)
	}

	if err := ns.disk.Step("unlink:name", func() error { return linux.Unlink(l.dir.FD, l.backingName, 0) }); err != nil {
		ns.unlinked.unretain(f)
		return err
	}
	ns.table.removeName(f, l.link())
	if len(f.links) > 0 {
		return nil
	}

	// Without the sync, a power failure could bring the name back without its marker. The broker's
	// unlink has succeeded by now, so errors are only logged.
	err := durable.SyncDir(l.dir.FD)
	if err == nil {
		err = ns.deletions.MoveMarker("unlink:tombstone", l.dir.FD, backing.UploadedName(l.name), *f.rec)
	}
	if err != nil {
		ns.log.Error("cannot remove the marker of a deleted segment; it remains until the next mount", "segment", l.name, "err", err)
	}
	return nil
}

// moveMarkerToOtherLink moves the N.uploaded of a file in the state Rehydrating to another hard
// link, because the link l is about to be removed.
func (ns *Namespace) moveMarkerToOtherLink(l *lockedName) error {
	f := l.file
	i := slices.IndexFunc(f.links, func(other link) bool { return other != f.transferInfo().markerLink })
	next := f.links[i]
	dir, err := ns.disk.OpenDir(next.dir())
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	err = ns.disk.Step("unlink:record", func() error {
		return durable.Rename(l.dir.FD, backing.UploadedName(l.name), dir, backing.UploadedName(next.name))
	})
	if err == nil {
		f.ensureTransfer().markerLink = next
	}
	return err
}

// Rmdir removes a directory that looks empty to the broker. It first removes tierfs' hidden files
// in the directory, and turns markers without a segment file into tombstones.
func (ns *Namespace) Rmdir(d Dir, name string) error {
	if ns.Reserves(d, name) {
		return unix.ENOENT
	}
	if err := ns.scanner.ensureSubdir(d, name); err != nil {
		return err
	}
	h, err := linux.HandleAt(d.FD, name)
	if err != nil {
		return err
	}
	err = linux.Unlink(d.FD, name, unix.AT_REMOVEDIR)
	// Retry, because an upload may be writing the partition's state file.
	for try := 0; try < rmdirTries && notEmpty(err); try++ {
		if err = ns.removeHiddenFiles(d, name); err != nil {
			break
		}
		err = ns.disk.Step("rmdir", func() error { return linux.Unlink(d.FD, name, unix.AT_REMOVEDIR) })
	}
	if err == nil {
		ns.table.forgetPartition(h)
	}
	return err
}

const rmdirTries = 10

func notEmpty(err error) bool { return errors.Is(err, unix.ENOTEMPTY) || errors.Is(err, unix.EEXIST) }

// removeHiddenFiles removes tierfs' own files from a directory. It fails with ENOTEMPTY, and
// removes nothing, if the directory has an entry that the broker can see.
func (ns *Namespace) removeHiddenFiles(d Dir, name string) error {
	fd, err := linux.Open(d.FD, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	var names []string
	err = ns.disk.WithoutSwapsAt(fd, func() (err error) {
		names, err = linux.Names(fd)
		return err
	})
	if err != nil {
		return err
	}
	for _, n := range names {
		if _, ok := ns.visibleName(Dir{FD: fd}, n); ok {
			return unix.ENOTEMPTY
		}
	}
	if h, err := linux.HandleAt(fd, ""); err == nil {
		defer ns.damage.missing.forgetDir(h)
	}
	for _, n := range names {
		err := ns.removeHiddenFile(fd, n)
		if err != nil && !errors.Is(err, unix.ENOENT) { // a temporary file may have disappeared
			return internalError(err)
		}
	}
	return nil
}

func (ns *Namespace) removeHiddenFile(dir int, name string) error {
	if _, ok := backing.VisibleOfUploaded(name); ok {
		return ns.tombstoneLeftover(dir, name)
	}
	if name == backing.WipeGuard {
		return backing.RemoveWipeGuard(dir)
	}
	return ns.disk.Step("rmdir:hidden", func() error { return linux.Unlink(dir, name, 0) })
}

// tombstoneLeftover turns an N.uploaded without a segment file into a tombstone. An unreadable
// marker identifies no object, and is removed.
func (ns *Namespace) tombstoneLeftover(dir int, name string) error {
	rec, err := marker.Read(dir, name)
	if err != nil {
		ns.log.Warn("removing an unreadable marker that has no segment file", "record", name, "err", err)
		return linux.Unlink(dir, name, 0)
	}
	return ns.markers.tombstoneUnowned("leftover:tombstone", dir, name, rec)
}

// tombstoneHoleMarker is called after the broker has removed a name. If that was the index of a
// hole, the broker no longer knows the segment, and the marker that was kept for the hole becomes a
// tombstone.
func (ns *Namespace) tombstoneHoleMarker(d Dir, name string) {
	start, ok := ns.table.takeHoleMarker(d.Handle, name)
	if !ok {
		return
	}
	markerName := backing.UploadedName(backing.SegmentName(start))
	if err := ns.tombstoneLeftover(d.FD, markerName); err != nil && !errors.Is(err, unix.ENOENT) {
		ns.log.Error("cannot remove the marker of a deleted segment; it remains until the next mount", "segment", backing.SegmentName(start), "err", err)
	}
}

// logBrokerDeletion counts and logs the broker's deletion of a segment of the given size. It
// ignores other files.
func (ns *Namespace) logBrokerDeletion(d Dir, name string, bytes int64, was State) {
	_, suffix, ok := segment.ParseBaseOffset(name)
	isLog := suffix == bucket.LogSuffix || suffix == bucket.LogSuffix+history.DeletedSuffix
	if !ok || !isLog {
		return
	}
	ns.metrics.BrokerDeleted()
	if !ns.log.Enabled(context.Background(), slog.LevelDebug) {
		return
	}
	path, err := ns.disk.PathOf(d.FD)
	if err != nil {
		path = err.Error()
	}
	ns.log.Debug("deleted by the broker", "partition", path, "segment", name, "bytes", bytes, "was", was.String())
}
