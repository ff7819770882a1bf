package segments

import (
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
)

// Reserves reports whether tierfs reserves a name in a directory for its own files. Such a name is
// not visible through the mount, and cannot be created there.
func (v *Volume) Reserves(d Dir, name string) bool {
	return backing.ReservedBy(v.hasMarker, d.FD, name == backing.StateDir && v.isRoot(d), name)
}

func (v *Volume) isRoot(d Dir) bool {
	h, err := handle.At(v.root, "")
	return err == nil && h == d.Handle
}

// hasMarker is [backing.HasMarker] for an open volume. It also recognizes the other hard links of a
// segment that is being rehydrated, whose marker is next to only one of its names.
func (v *Volume) hasMarker(dir int, name string) bool {
	if backing.HasMarker(dir, name) {
		return true
	}
	h, err := handle.At(dir, name+backing.RemoteSuffix)
	if err != nil {
		return false
	}
	f := v.knownFile(h)
	if f == nil {
		return false
	}
	use := f.use.Load()
	return use != nil && use.hasNonSegmentName.Load()
}

// visibleName returns the name under which an entry of a backing directory appears in the mount, or
// false if the entry is hidden.
func (v *Volume) visibleName(d Dir, backingName string) (string, bool) {
	if !v.Reserves(d, backingName) {
		return backingName, true
	}
	return backing.VisibleOfRemote(backingName)
}

// checkMarkerName fails with EXDEV if a visible name cannot have a marker in a directory. That is
// the case if older versions would not recognize the marker, or if an unrelated file has the
// marker's name.
func (v *Volume) checkMarkerName(dir int, name string) error {
	if backing.Hidden(name) {
		return unix.EXDEV
	}
	if backing.HasStem(name) || v.hasMarker(dir, name) {
		return nil
	}
	for _, backingName := range []string{backing.RemoteName(name), backing.UploadedName(name)} {
		var st unix.Stat_t
		if err := sys.Stat(dir, backingName, &st); err == nil {
			return unix.EXDEV
		}
	}
	return nil
}

// hasUploadsUnder reports whether segments in the directory at path, or in its subdirectories, may
// have been uploaded.
func (v *Volume) hasUploadsUnder(path string) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	for _, p := range v.partitions {
		if rest, ok := strings.CutPrefix(p.path, path); ok && (rest == "" || rest[0] == '/') && (p.stateUnreadable || p.state.Incarnation != "") {
			return true
		}
	}
	return false
}
