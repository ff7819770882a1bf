package volume

import (
	"errors"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/history"
	"github.com/tierfs/tierfs/marker"
)

// Rename implements renameat2(2) for the broker. It never waits for the store.
//
// A segment's start file is renamed with the segment, and its N.uploaded afterwards. A crash
// between the renames only causes a second upload. The new name may have a different base offset,
// but the object keeps the base offset under which it was uploaded. A file that the rename replaces
// is unlinked as by [Namespace.Unlink], but a sealed segment passes its marker on: see keepsObject.
//
// RENAME_EXCHANGE of a remote file with any other kind of file fails with EINVAL, because it would
// not be atomic in the backing directory. EXDEV means that a tiered file or directory cannot have
// the new name, or that it would replace a Kafka segment's marker; mv(1) then falls back to copying.
func (ns *Namespace) Rename(od Dir, oldName string, nd Dir, newName string, flags uint32) error {
	if ns.Reserves(nd, newName) {
		return unix.EPERM
	}
	if ns.Reserves(od, oldName) {
		return unix.ENOENT
	}
	if err := ns.scanForRename(nameIn{od, oldName}, nameIn{nd, newName}); err != nil {
		return err
	}
	ns.removals.noteTrimmedEpochs(nameIn{od, oldName}, nameIn{nd, newName})
	if od.Handle != nd.Handle || newName != oldName+history.DeletedSuffix {
		ns.beforeManualRemoval(od, oldName)
		ns.beforeReplacement(nameIn{od, oldName}, nameIn{nd, newName}, flags)
	} else {
		ns.beforeSegmentRemoval(od, oldName)
	}
	removal := ns.removals.before(nameIn{od, oldName}, nameIn{nd, newName})
	defer removal.close()
	err := ns.rename(nameIn{od, oldName}, nameIn{nd, newName}, flags)
	if err == nil {
		removal.renamed()
		ns.tombstoneHoleMarker(od, oldName)
		ns.compaction.forgetSwap(od, oldName)
		ns.table.detectLayout(newName)
		ns.table.noteBrokerFile(nameIn{od, oldName}, nameIn{nd, newName})
		ns.afterRename(nd, newName)
	}
	return err
}

// scanForRename ensures that both parent directories are scanned. If a name refers to a directory,
// the whole tree under it is scanned too.
func (ns *Namespace) scanForRename(from, to nameIn) error {
	for _, n := range []nameIn{from, to} {
		if err := ns.scanner.ensureDir(n.dir); err != nil {
			return err
		}
		if err := ns.scanner.ensureTree(n.dir, n.name); err != nil {
			return err
		}
	}
	return nil
}

func (ns *Namespace) rename(from, to nameIn, flags uint32) error {
	src, dst, err := ns.lockPair(from, to)
	if err != nil {
		return err
	}
	defer func() {
		if dst != nil && dst.file != src.file {
			dst.unlock()
		}
		src.unlock()
	}()
	switch {
	case flags&unix.RENAME_EXCHANGE != 0:
		return ns.exchange(src, dst, flags)
	case dst != nil && flags&unix.RENAME_NOREPLACE != 0:
		return unix.EEXIST
	case src.backingEntry.dir() && dst != nil && !dst.backingEntry.dir():
		return unix.ENOTDIR
	case src.backingEntry.dir():
		return ns.renameDir(src, dst, to, flags)
	case dst != nil && dst.backingEntry.dir():
		return unix.EISDIR
	case dst != nil && src.file != nil && dst.file == src.file:
		return nil // POSIX requires a no-op for two links of the same inode
	case ns.wouldEndObject(src, dst):
		return unix.EXDEV
	}

	byBroker := from.dir.Handle == to.dir.Handle && to.name == from.name+history.DeletedSuffix
	if byBroker || !ns.becomesMissing(src) {
		return ns.renameFile(src, dst, to, flags)
	}

	rec := *src.file.rec
	if err := ns.renameFile(src, dst, to, flags); err != nil {
		return err
	}
	ns.keepMarkerOfRenamed(from.dir, rec)
	return nil
}

// lockPair locks the files of both names, in the order of their handles. dst is nil if the new name
// does not exist.
func (ns *Namespace) lockPair(from, to nameIn) (src, dst *lockedName, err error) {
	for {
		_, oldHandle, err := ns.resolve(from.dir, from.name)
		if err != nil {
			return nil, nil, err
		}
		_, newHandle, err := ns.resolve(to.dir, to.name)
		if errors.Is(err, unix.ENOENT) {
			src, err = ns.lockName(from.dir, from.name)
			return src, nil, err
		}
		if err != nil {
			return nil, nil, err
		}
		if newHandle == oldHandle {
			return ns.lockSame(from, to)
		}
		dstFirst := handleLess(newHandle, oldHandle)
		if dstFirst {
			dst, err = ns.lockName(to.dir, to.name)
		} else {
			src, err = ns.lockName(from.dir, from.name)
		}
		if err != nil {
			return nil, nil, err
		}
		if dstFirst {
			src, err = ns.lockName(from.dir, from.name)
		} else {
			dst, err = ns.lockName(to.dir, to.name)
		}
		if err == nil && src.isInode(oldHandle) && dst.isInode(newHandle) {
			return src, dst, nil
		}
		// A name has changed in the meantime, so the lock order may be wrong. Start over.
		for _, l := range []*lockedName{src, dst} {
			if l != nil {
				l.unlock()
			}
		}
		src, dst = nil, nil
		if err != nil && !errors.Is(err, unix.ENOENT) {
			return nil, nil, err
		}
	}
}

func (ns *Namespace) lockSame(from, to nameIn) (src, dst *lockedName, err error) {
	if src, err = ns.lockName(from.dir, from.name); err != nil {
		return nil, nil, err
	}
	e, _, err := ns.resolve(to.dir, to.name)
	if err != nil {
		src.unlock()
		return nil, nil, err
	}
	return src, &lockedName{dir: to.dir, name: to.name, backingEntry: e, file: src.file}, nil
}

// isInode reports whether the locked file is the inode h. It is always true for a name that is not
// a regular file, because no lock is taken for such a name.
func (l *lockedName) isInode(h linux.Handle) bool { return l.file == nil || l.file.handle == h }

func handleLess(a, b linux.Handle) bool {
	if a.Type != b.Type {
		return a.Type < b.Type
	}
	return strings.Compare(a.Bytes, b.Bytes) < 0
}

func (ns *Namespace) renameDir(src, dst *lockedName, to nameIn, flags uint32) error {
	oldPath, err := ns.disk.PathOf(src.dir.FD)
	if err != nil {
		return err
	}
	newPath, err := ns.disk.PathOf(to.dir.FD)
	if err != nil {
		return err
	}
	if dst != nil {
		if err := ns.removeHiddenFiles(to.dir, to.name); err != nil {
			return err
		}
	}
	// ensureTree has scanned the whole tree
	if backing.HiddenPath(join(newPath, to.name)) && ns.table.hasUploadsUnder(join(oldPath, src.name)) {
		return unix.EXDEV
	}
	err = ns.deletedTopics.renameKeeping(src.handle, join(newPath, to.name), func() error {
		return ns.disk.Step("rename:dir", func() error {
			return linux.Rename(src.dir.FD, src.name, to.dir.FD, to.name, uint(flags))
		})
	})
	if err != nil {
		return err
	}
	if dst != nil {
		ns.table.forgetPartition(dst.handle)
	}
	ns.table.renamePartitions(join(oldPath, src.name), join(newPath, to.name))
	return nil
}

func (ns *Namespace) renameFile(src, dst *lockedName, to nameIn, flags uint32) error {
	if src.file == nil {
		return ns.renameSpecial(src, dst, to, flags)
	}
	if ns.keepsObject(src, dst) {
		return ns.replaceKeepingObject(src, dst, to, flags)
	}

	f := src.file
	if f.state == Evicting {
		if err := ns.markers.undoEviction(f); err != nil {
			return internalError(err)
		}
		src.backingName = src.name
	}
	renewStamp := ns.stamps.keep(f)
	defer renewStamp()
	newBacking := to.name
	if f.state != Local {
		if err := ns.checkMarkerName(to.dir.FD, to.name); err != nil {
			return err
		}
	}
	if f.state.remoteNamed() {
		newBacking = backing.RemoteName(to.name)
	}
	if err := ns.beginReplace(dst, newBacking); err != nil {
		return internalError(err)
	}
	markerCopied := f.state == Rehydrating && f.transferInfo().markerLink == src.link()
	if markerCopied {
		if err := ns.copyUploadedMarker(to, *f.rec, f.transferInfo().times); err != nil {
			ns.cancelReplace(dst)
			return internalError(err)
		}
	}
	linked := f.state.remoteNamed() && ns.startFiles.Link(src.dir.FD, src.name, to.dir.FD, to.name)
	err := ns.disk.Step("rename:name", func() error {
		return linux.Rename(src.dir.FD, src.backingName, to.dir.FD, newBacking, uint(flags))
	})
	if err != nil {
		ns.cancelReplace(dst)
		return err
	}
	if linked {
		ns.startFiles.Remove(src.dir.FD, src.name)
	}
	ns.endReplace(dst, newBacking, markerCopied)
	if f.transferInfo().markerLink == src.link() && (f.state == Uploaded || f.state == Rehydrating) {
		ns.moveUploadedMarker(src, to)
	}
	ns.table.renameInTable(f, src.link(), to)
	return nil
}

// renameSpecial renames a file that is neither regular nor a directory, such as a symbolic link.
// The file that it replaces may be regular.
func (ns *Namespace) renameSpecial(src, dst *lockedName, to nameIn, flags uint32) error {
	if err := ns.beginReplace(dst, to.name); err != nil {
		return internalError(err)
	}
	if err := linux.Rename(src.dir.FD, src.name, to.dir.FD, to.name, uint(flags)); err != nil {
		ns.cancelReplace(dst)
		return err
	}
	ns.endReplace(dst, to.name, false)
	return nil
}

// moveUploadedMarker renames N.uploaded after its segment was renamed. If that fails, the segment
// becomes local and its upload gets a tombstone.
func (ns *Namespace) moveUploadedMarker(src *lockedName, to nameIn) {
	f := src.file
	old := backing.UploadedName(src.name)
	if f.state == Rehydrating {
		if ns.syncDirOrWarn(to.dir) && (to.dir.Handle == src.dir.Handle || ns.syncDirOrWarn(src.dir)) {
			ns.removeLeftover(src.dir.FD, old) // the new name already has a copy of the marker
		}
		return
	}
	err := ns.disk.Step("rename:record", func() error {
		return linux.Rename(src.dir.FD, old, to.dir.FD, backing.UploadedName(to.name), 0)
	})
	if err == nil {
		return
	}
	ns.log.Warn("cannot rename the marker of a renamed segment; the segment will be uploaded again", "segment", to.name, "err", err)
	if err := ns.deletions.CopyMarker("rename:tombstone", *f.rec); err != nil {
		ns.log.Error("cannot write a tombstone for the old object of a renamed segment; the orphan sweep will delete it", "segment", to.name, "err", err)
	}
	ns.markers.forgetMarker(f)
}

// copyUploadedMarker writes N.uploaded for the name that a file is about to get.
func (ns *Namespace) copyUploadedMarker(to nameIn, rec marker.Marker, t linux.Times) error {
	fd, err := linux.Open(to.dir.FD, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return ns.disk.Step("rename:copy", func() error { return writeUploadedMarker(fd, to.name, rec, t) })
}

// afterRename is called with the new name after each rename by the broker.
func (ns *Namespace) afterRename(d Dir, name string) {
	rules := ns.table.Broker()
	if rules == nil {
		return
	}
	if name == rules.CompactedFile() && ns.disk.IsRoot(d) {
		ns.compaction.loadCompacted()
	}
	if name == rules.ServingFile() && ns.disk.IsRoot(d) {
		ns.damage.endPassed()
		ns.deletedTopics.resumeRemoved()
	}
	ns.table.noteManifestFileReplaced(d, name, rules)
}
