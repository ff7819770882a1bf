package volume

import (
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
)

// Reserves reports whether tierfs reserves a name in a directory for its own files. Such a name is
// not visible through the mount, and cannot be created there.
func (ns *Namespace) Reserves(d Dir, name string) bool {
	return backing.ReservedBy(ns.hasMarker, d.FD, name == backing.StateDir && ns.disk.IsRoot(d), name)
}

// hasMarker is [backing.HasMarker] for an open volume. It also recognizes the other hard links of a
// segment that is being rehydrated, whose marker is next to only one of its names.
func (ns *Namespace) hasMarker(dir int, name string) bool {
	if backing.HasMarker(dir, name) {
		return true
	}
	h, err := linux.HandleAt(dir, name+backing.RemoteSuffix)
	if err != nil {
		return false
	}
	f := ns.table.knownFile(h)
	if f == nil {
		return false
	}
	rare := f.rare()
	return rare != nil && rare.hasNonSegmentName.Load()
}

// visibleName returns the name under which an entry of a backing directory appears in the mount, or
// false if the entry is hidden.
func (ns *Namespace) visibleName(d Dir, backingName string) (string, bool) {
	if !ns.Reserves(d, backingName) {
		return backingName, true
	}
	return backing.VisibleOfRemote(backingName)
}

// checkMarkerName fails with EXDEV if a visible name cannot have a marker in a directory. That is
// the case if older versions would not recognize the marker, or if an unrelated file has the
// marker's name.
func (ns *Namespace) checkMarkerName(dir int, name string) error {
	if backing.Hidden(name) {
		return unix.EXDEV
	}
	if backing.HasBaseOffset(name) || ns.hasMarker(dir, name) {
		return nil
	}
	for _, backingName := range []string{backing.RemoteName(name), backing.UploadedName(name)} {
		var st unix.Stat_t
		if err := linux.Stat(dir, backingName, &st); err == nil {
			return unix.EXDEV
		}
	}
	return nil
}
