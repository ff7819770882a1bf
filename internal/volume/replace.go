package volume

import (
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// beginReplace prepares the file that a rename is about to replace, mainly by writing a tombstone
// for its object. newBacking is the backing name that the rename will create. The caller must then
// call cancelReplace or endReplace.
func (ns *Namespace) beginReplace(dst *lockedName, newBacking string) error {
	if dst == nil {
		return nil
	}
	f := dst.file
	if f == nil {
		if dst.backingName == newBacking {
			return nil
		}
		// The target is a special file, such as a symbolic link. The new file will be N.remote, so
		// the rename does not replace the target.
		return ns.disk.Step("rename:replaced", func() error { return linux.Unlink(dst.dir.FD, dst.backingName, 0) })
	}
	if f.state == Evicting {
		if err := ns.markers.undoEviction(f); err != nil {
			return err
		}
		dst.backingName = dst.name
	}
	switch {
	case f.state == Uploaded && f.transferInfo().markerLink == dst.link():
		if err := ns.markers.endUpload("rename:tombstone", f, byLastName); err != nil {
			return err
		}
	case f.state == Rehydrating && f.transferInfo().markerLink == dst.link() && len(f.links) > 1:
		if err := ns.moveMarkerToOtherLink(dst); err != nil {
			return err
		}
	case (f.state == Remote || f.state == Rehydrating) && dst.stat.Nlink == 1:
		if err := ns.deletions.CopyMarker("rename:tombstone", *f.rec); err != nil {
			return err
		}
		ns.unlinked.retain(f)
	}
	if dst.backingName != newBacking && !f.state.remoteNamed() {
		// The old file is N.log and the new one will be N.remote. The two must not exist at the
		// same time, because they would be two segments with one name. Remove the old file first.
		err := ns.disk.Step("rename:replaced", func() error { return linux.Unlink(dst.dir.FD, dst.backingName, 0) })
		if err == nil {
			ns.table.removeName(f, dst.link())
		}
		return err
	}
	return nil
}

// cancelReplace cleans up after beginReplace if the rename has failed.
func (ns *Namespace) cancelReplace(dst *lockedName) {
	if dst != nil && dst.file != nil && len(dst.file.links) > 0 {
		ns.unlinked.unretain(dst.file)
	}
}

// endReplace removes the remaining backing files of a file that a rename has replaced. markerCopied
// is set if N.uploaded already belongs to the new file.
func (ns *Namespace) endReplace(dst *lockedName, newBacking string, markerCopied bool) {
	if dst == nil || dst.file == nil {
		return
	}
	f := dst.file
	if f.state.remoteNamed() && ns.syncDirOrWarn(dst.dir) {
		if dst.backingName != newBacking {
			ns.removeLeftover(dst.dir.FD, dst.backingName)
		}
		if f.state == Rehydrating && !markerCopied {
			ns.removeLeftover(dst.dir.FD, backing.UploadedName(dst.name))
		}
	}
	ns.table.removeName(f, dst.link())
}

// syncDirOrWarn makes a rename durable, and reports whether it succeeded. Leftovers under the old
// names may be removed only then. Otherwise the next mount removes them.
func (ns *Namespace) syncDirOrWarn(d Dir) bool {
	err := durable.SyncDir(d.FD)
	if err != nil {
		ns.log.Warn("cannot remove the leftovers of a rename; they remain until the next mount", "err", err)
	}
	return err == nil
}

// removeLeftover removes a backing file that a rename has made obsolete. If that fails, the next
// mount removes the file.
func (ns *Namespace) removeLeftover(dir int, name string) {
	err := ns.disk.Step("rename:discard", func() error { return linux.Unlink(dir, name, 0) })
	if err != nil && !errors.Is(err, unix.ENOENT) {
		ns.log.Warn("cannot remove a leftover file", "file", name, "err", err)
	}
}
