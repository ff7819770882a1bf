package volume

import (
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/marker"
)

// An editor, sed -i and rsync change a file by renaming another one over it. For a sealed segment
// that is a change like a write, so the object stays, and the new file takes the marker over.

// beforeReplacement is called with no lock held before a rename that is not Kafka's removal of a file.
// If it replaces a segment by a file that cannot take the marker over, it is a manual removal.
func (ns *Namespace) beforeReplacement(from, to nameIn, flags uint32) {
	if _, isSegment := backing.SegmentBaseOffset(to.name); !isSegment || isBrokersVersion(from.name) {
		return
	}
	src, srcHandle, srcErr := ns.resolve(from.dir, from.name)
	dst, dstHandle, dstErr := ns.resolve(to.dir, to.name)
	if srcErr != nil || dstErr != nil || srcHandle == dstHandle || flags&unix.RENAME_NOREPLACE != 0 {
		return
	}

	f := ns.table.knownFile(srcHandle)
	isLocal := src.regular() && (f == nil || f.State() == Local)
	markerStaysWithLink := dst.backingName != to.name && dst.stat.Nlink > 1
	if !isLocal || markerStaysWithLink || flags&unix.RENAME_EXCHANGE != 0 {
		ns.beforeManualRemoval(to.dir, to.name)
	}
}

// keepsObject reports whether the regular file src takes the marker over when it replaces dst. It
// cannot if it has a marker of its own.
func (ns *Namespace) keepsObject(src, dst *lockedName) bool {
	if dst == nil || dst.file == nil || src.file.state != Local || isBrokersVersion(src.name) {
		return false
	}

	f := dst.file
	_, isSegment := backing.SegmentBaseOffset(dst.name)
	ownsMarker := f.transferInfo().markerLink == dst.link()
	if f.state.remoteNamed() { // any other hard link keeps the marker
		ownsMarker = dst.stat.Nlink == 1
	}
	return isSegment && f.hasMarker() && ownsMarker && fateOf(byChange, ns.table.factsOf(f)) == objectStays
}

// wouldEndObject reports whether an operator is about to replace a segment by a file that has its own
// marker. After EXDEV, mv(1) unlinks the segment and writes a copy, and both steps keep the object.
func (ns *Namespace) wouldEndObject(src, dst *lockedName) bool {
	hasOwnMarker := src.file != nil && src.file.hasMarker()
	return dst != nil && hasOwnMarker && !isBrokersVersion(src.name) && ns.becomesMissing(dst)
}

// isBrokersVersion reports whether a broker prepares the new version of a segment under this name:
// Kafka's log cleaner, or Iggy's state transfer.
func isBrokersVersion(name string) bool {
	return layout.IsSwap(name) || strings.HasSuffix(name, ".staging")
}

// replaceKeepingObject renames src over a segment, and passes the segment's marker to it. The marker is
// in N.uploaded and has its attribute from before the rename, so the scan finds both after a crash;
// see recoverTwins.
func (ns *Namespace) replaceKeepingObject(src, dst *lockedName, to nameIn, flags uint32) error {
	old, f := dst.file, src.file
	rec := *old.rec

	if old.state == Evicting {
		if err := ns.markers.undoEviction(old); err != nil {
			return internalError(err)
		}
	}
	switch old.state {
	case Uploaded:
		ns.damage.noteWritten(old)
	case Rehydrating:
		ns.damage.record(old, backing.Altered)
	case Remote:
		pass := func() error { return writeSuspectMarker(to.dir.FD, to.name, rec, backing.Altered) }
		if err := ns.disk.Step("rename:pass", pass); err != nil {
			return internalError(err)
		}
	}

	if old.state != Uploaded {
		ns.unlinked.retain(old)
	}
	err := ns.disk.Step("rename:name", func() error { return linux.Rename(src.dir.FD, src.name, to.dir.FD, to.name, uint(flags)) })
	if err != nil {
		if old.state == Remote {
			ns.removeLeftover(to.dir.FD, backing.UploadedName(to.name))
		}
		ns.cancelReplace(dst)
		return err
	}

	if old.state == Uploaded {
		ns.markers.forgetMarker(old)
	} else if ns.syncDirOrWarn(to.dir) {
		ns.removeLeftover(to.dir.FD, backing.RemoteName(to.name))
		ns.startFiles.Remove(to.dir.FD, to.name)
	}
	ns.table.removeName(old, dst.link())

	f.setState(Uploaded, byOperation)
	f.rec = new(rec)
	f.changes.Add(1)
	*f.ensureTransfer() = fileTransfer{markerLink: to.link(), written: true}
	ns.table.renameInTable(f, src.link(), to)
	ns.damage.Suspect(f)
	return nil
}

// writeSuspectMarker writes N.uploaded for a file that may differ from the object.
func writeSuspectMarker(dir int, name string, rec marker.Marker, damage backing.Damage) error {
	dir, err := linux.Open(dir, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0) // one that can be synced
	if err != nil {
		return err
	}
	defer unix.Close(dir)

	if err := marker.Write(dir, backing.UploadedName(name), rec); err != nil {
		return err
	}
	_ = backing.WriteDamage(dir, name, damage) // without it, the file still lacks a stamp
	return nil
}
