package segments

import (
	"errors"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/marker"
)

// Rename implements renameat2(2) for the broker. It never waits for the store.
//
// A segment's start file is renamed with the segment, and its N.uploaded afterwards. A crash
// between the renames only causes a second upload. The new name may have a different base offset,
// but the object keeps the base offset under which it was uploaded. A file that the rename replaces
// is unlinked as by [Volume.Unlink].
//
// RENAME_EXCHANGE of a remote file with any other kind of file fails with EINVAL, because it would
// not be atomic in the backing directory. EXDEV means that a tiered file or directory cannot have
// the new name; mv(1) then falls back to copying.
func (v *Volume) Rename(od Dir, oldName string, nd Dir, newName string, flags uint32) error {
	if v.Reserves(nd, newName) {
		return unix.EPERM
	}
	if v.Reserves(od, oldName) {
		return unix.ENOENT
	}
	if err := v.scanForRename(nameIn{od, oldName}, nameIn{nd, newName}); err != nil {
		return err
	}
	err := v.rename(nameIn{od, oldName}, nameIn{nd, newName}, flags)
	if err == nil {
		v.tombstoneHoleMarker(od, oldName)
		v.forgetSwap(od, oldName)
		v.detectLayout(newName)
		v.afterRename(nd, newName)
	}
	return err
}

// scanForRename ensures that both parent directories are scanned. If a name refers to a directory,
// the whole tree under it is scanned too.
func (v *Volume) scanForRename(from, to nameIn) error {
	for _, n := range []nameIn{from, to} {
		if err := v.scanner.ensureDir(n.dir); err != nil {
			return err
		}
		if err := v.scanner.ensureTree(n.dir, n.name); err != nil {
			return err
		}
	}
	return nil
}

func (v *Volume) rename(from, to nameIn, flags uint32) error {
	src, dst, err := v.lockPair(from, to)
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
		return v.exchange(src, dst, flags)
	case dst != nil && flags&unix.RENAME_NOREPLACE != 0:
		return unix.EEXIST
	case src.backingEntry.dir() && dst != nil && !dst.backingEntry.dir():
		return unix.ENOTDIR
	case src.backingEntry.dir():
		return v.renameDir(src, dst, to, flags)
	case dst != nil && dst.backingEntry.dir():
		return unix.EISDIR
	case dst != nil && src.file != nil && dst.file == src.file:
		return nil // POSIX requires a no-op for two links of the same inode
	}
	return v.renameFile(src, dst, to, flags)
}

// lockPair locks the files of both names, in the order of their handles. dst is nil if the new name
// does not exist.
func (v *Volume) lockPair(from, to nameIn) (src, dst *lockedName, err error) {
	for {
		_, oldHandle, err := v.resolve(from.dir, from.name)
		if err != nil {
			return nil, nil, err
		}
		_, newHandle, err := v.resolve(to.dir, to.name)
		if errors.Is(err, unix.ENOENT) {
			src, err = v.lockName(from.dir, from.name)
			return src, nil, err
		}
		if err != nil {
			return nil, nil, err
		}
		if newHandle == oldHandle {
			return v.lockSame(from, to)
		}
		dstFirst := handleLess(newHandle, oldHandle)
		if dstFirst {
			dst, err = v.lockName(to.dir, to.name)
		} else {
			src, err = v.lockName(from.dir, from.name)
		}
		if err != nil {
			return nil, nil, err
		}
		if dstFirst {
			src, err = v.lockName(from.dir, from.name)
		} else {
			dst, err = v.lockName(to.dir, to.name)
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

func (v *Volume) lockSame(from, to nameIn) (src, dst *lockedName, err error) {
	if src, err = v.lockName(from.dir, from.name); err != nil {
		return nil, nil, err
	}
	e, _, err := v.resolve(to.dir, to.name)
	if err != nil {
		src.unlock()
		return nil, nil, err
	}
	return src, &lockedName{dir: to.dir, name: to.name, backingEntry: e, file: src.file}, nil
}

// isInode reports whether the locked file is the inode h. It is always true for a name that is not
// a regular file, because no lock is taken for such a name.
func (l *lockedName) isInode(h handle.Handle) bool { return l.file == nil || l.file.handle == h }

func handleLess(a, b handle.Handle) bool {
	if a.Type != b.Type {
		return a.Type < b.Type
	}
	return strings.Compare(a.Bytes, b.Bytes) < 0
}

func (v *Volume) renameDir(src, dst *lockedName, to nameIn, flags uint32) error {
	oldPath, err := v.pathOf(src.dir.FD)
	if err != nil {
		return err
	}
	newPath, err := v.pathOf(to.dir.FD)
	if err != nil {
		return err
	}
	if dst != nil {
		if err := v.removeHiddenFiles(to.dir, to.name); err != nil {
			return err
		}
	}
	// ensureTree has scanned the whole tree
	if backing.HiddenPath(join(newPath, to.name)) && v.hasUploadsUnder(join(oldPath, src.name)) {
		return unix.EXDEV
	}
	err = renameKeeping(v, src.handle, join(newPath, to.name), func() error {
		return v.step("rename:dir", func() error { return sys.Rename(src.dir.FD, src.name, to.dir.FD, to.name, uint(flags)) })
	})
	if err != nil {
		return err
	}
	if dst != nil {
		v.forgetPartition(dst.handle)
	}
	v.renamePartitions(join(oldPath, src.name), join(newPath, to.name))
	return nil
}

func join(dir, name string) string {
	if dir == "" {
		return name
	}
	return dir + "/" + name
}

func (v *Volume) renameFile(src, dst *lockedName, to nameIn, flags uint32) error {
	if src.file == nil {
		return v.renameSpecial(src, dst, to, flags)
	}
	f := src.file
	if f.state == Leaving {
		if err := v.undoEviction(f); err != nil {
			return internalError(err)
		}
		src.backingName = src.name
	}
	newBacking := to.name
	if f.state != Local {
		if err := v.checkMarkerName(to.dir.FD, to.name); err != nil {
			return err
		}
	}
	if f.state.remoteNamed() {
		newBacking = backing.RemoteName(to.name)
	}
	if err := v.beginReplace(dst, newBacking); err != nil {
		return internalError(err)
	}
	markerCopied := f.state == Filling && f.transferInfo().markerLink == src.link()
	if markerCopied {
		if err := v.copyUploadedMarker(to, f.rec, f.transferInfo().times); err != nil {
			v.cancelReplace(dst)
			return internalError(err)
		}
	}
	linked := f.state.remoteNamed() && v.startFiles.link(src.dir.FD, src.name, to)
	err := v.step("rename:name", func() error { return sys.Rename(src.dir.FD, src.backingName, to.dir.FD, newBacking, uint(flags)) })
	if err != nil {
		v.cancelReplace(dst)
		return err
	}
	if linked {
		v.startFiles.remove(src.dir.FD, src.name)
	}
	v.endReplace(dst, newBacking, markerCopied)
	if f.transferInfo().markerLink == src.link() && (f.state == Uploaded || f.state == Filling) {
		v.moveUploadedMarker(src, to)
	}
	v.renameInCatalog(f, src.link(), to)
	return nil
}

// renameSpecial renames a file that is neither regular nor a directory, such as a symbolic link.
// The file that it replaces may be regular.
func (v *Volume) renameSpecial(src, dst *lockedName, to nameIn, flags uint32) error {
	if err := v.beginReplace(dst, to.name); err != nil {
		return internalError(err)
	}
	if err := sys.Rename(src.dir.FD, src.name, to.dir.FD, to.name, uint(flags)); err != nil {
		v.cancelReplace(dst)
		return err
	}
	v.endReplace(dst, to.name, false)
	return nil
}

// moveUploadedMarker renames N.uploaded after its segment was renamed. If that fails, the segment
// becomes local and its upload gets a tombstone.
func (v *Volume) moveUploadedMarker(src *lockedName, to nameIn) {
	f := src.file
	old := backing.UploadedName(src.name)
	if f.state == Filling {
		if v.syncDirOrWarn(to.dir) && (to.dir.Handle == src.dir.Handle || v.syncDirOrWarn(src.dir)) {
			v.removeLeftover(src.dir.FD, old) // the new name already has a copy of the marker
		}
		return
	}
	err := v.step("rename:record", func() error {
		return sys.Rename(src.dir.FD, old, to.dir.FD, backing.UploadedName(to.name), 0)
	})
	if err == nil {
		return
	}
	v.log.Warn("cannot rename the marker of a renamed segment; the segment will be uploaded again", "segment", to.name, "err", err)
	if err := v.deletions.CopyMarker("rename:tombstone", f.rec); err != nil {
		v.log.Error("cannot write a tombstone for the old object of a renamed segment; the orphan sweep will delete it", "segment", to.name, "err", err)
	}
	f.setState(Local, byOperation)
	f.rec = marker.Record{}
	f.endTransfer()
}

// copyUploadedMarker writes N.uploaded for the name that a file is about to get.
func (v *Volume) copyUploadedMarker(to nameIn, rec marker.Record, t fileTimes) error {
	fd, err := sys.Open(to.dir.FD, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return v.step("rename:copy", func() error { return writeUploadedMarker(fd, to.name, rec, t) })
}

// renameInCatalog updates the catalog after a file was renamed. The caller holds the file's lock.
func (v *Volume) renameInCatalog(f *File, old link, to nameIn) {
	v.mu.Lock()
	if start, ok := backing.SegmentStart(old.name); ok {
		if p := v.partitions[old.dir]; p != nil {
			p.removeSegment(start, f)
		}
	}
	v.recheckHole(old)
	v.mu.Unlock()
	f.moveLink(old, to.link())
	v.addName(f, to.dir, to.name)
}
