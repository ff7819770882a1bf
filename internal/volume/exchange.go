package volume

import (
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// exchange swaps two names in one system call. An uploaded file becomes Local, because its marker
// cannot move in the same system call.
func (ns *Namespace) exchange(src, dst *lockedName, flags uint32) error {
	switch {
	case flags&unix.RENAME_NOREPLACE != 0:
		return unix.EINVAL
	case dst == nil:
		return unix.ENOENT
	case src.file != nil && src.file == dst.file:
		return nil
	case src.staysRemote() != dst.staysRemote() || src.isRehydrating() || dst.isRehydrating():
		return unix.EINVAL
	}
	for _, l := range []*lockedName{src, dst} {
		if err := ns.dropMarkerForExchange(l); err != nil {
			return internalError(err)
		}
	}
	paths := [2]string{}
	for i, l := range []*lockedName{src, dst} {
		dir, err := ns.disk.PathOf(l.dir.FD)
		if err != nil {
			return err
		}
		paths[i] = join(dir, l.name)
	}
	err := ns.disk.Step("exchange:name", func() error {
		return linux.Rename(src.dir.FD, src.backingName, dst.dir.FD, dst.backingName, unix.RENAME_EXCHANGE)
	})
	if err != nil {
		return err
	}
	const nowhere = "\x00"
	if dst.backingEntry.dir() {
		ns.table.renamePartitions(paths[1], nowhere)
	}
	if src.backingEntry.dir() {
		ns.table.renamePartitions(paths[0], paths[1])
	}
	if dst.backingEntry.dir() {
		ns.table.renamePartitions(nowhere, paths[0])
	}
	for _, l := range []*lockedName{src, dst} {
		if l.file != nil {
			ns.table.removeName(l.file, l.link())
		}
	}
	for _, move := range []struct{ from, to *lockedName }{{src, dst}, {dst, src}} {
		if f := move.from.file; f != nil {
			ns.table.addName(f, move.to.dir, move.to.name)
		}
	}
	return nil
}

// staysRemote reports whether the backing file is named N.remote and keeps that name. An eviction
// that has not truncated the file yet is undone instead.
func (l *lockedName) staysRemote() bool {
	return l.file != nil && l.file.state.remoteNamed() && l.file.state != Evicting
}

func (l *lockedName) isRehydrating() bool { return l.file != nil && l.file.state == Rehydrating }

// dropMarkerForExchange turns the marker next to a local file into a tombstone. It first undoes an
// eviction that has not truncated the file yet.
func (ns *Namespace) dropMarkerForExchange(l *lockedName) error {
	f := l.file
	if f == nil {
		return nil
	}
	if f.state == Evicting {
		if err := ns.markers.undoEviction(f); err != nil {
			return err
		}
		l.backingName = l.name
	}
	if f.state == Uploaded && f.transferInfo().markerLink == l.link() {
		return ns.markers.endUpload("exchange:tombstone", f, byLastName)
	}
	return nil
}
