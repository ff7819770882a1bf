package tier

import (
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
)

// Reserves reports whether a name in a directory of the volume does not exist through the mount, and cannot be made there,
// because tierfs keeps something of its own under it.
func (v *Volume) Reserves(d Dir, name string) bool {
	return source.ReservedBy(v.hasMarker, d.FD, name == source.StateDir && v.isRoot(d), name)
}

func (v *Volume) isRoot(d Dir) bool {
	h, err := handle.At(v.root, "")
	return err == nil && h == d.Handle
}

// hasMarker is [source.HasMarker] for a running volume: a segment that is being
// brought back has a marker beside one of its hard links only.
func (v *Volume) hasMarker(dir int, name string) bool {
	if source.HasMarker(dir, name) {
		return true
	}
	h, err := handle.At(dir, name+source.RemoteSuffix)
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

// visibleName returns the name under which an entry below is seen in a directory of the volume;
// false when it is not seen.
func (v *Volume) visibleName(d Dir, backingName string) (string, bool) {
	if !v.Reserves(d, backingName) {
		return backingName, true
	}
	return source.VisibleOfRemote(backingName)
}

// checkMarkerName fails with EXDEV if no marker can stand in a directory for a visible name:
// older versions would not know it for one, or somebody else has a file of its name.
func (v *Volume) checkMarkerName(dir int, name string) error {
	if source.Hidden(name) {
		return unix.EXDEV
	}
	if source.HasStem(name) || v.hasMarker(dir, name) {
		return nil
	}
	for _, backingName := range []string{source.RemoteName(name), source.UploadedName(name)} {
		var st unix.Stat_t
		if err := sys.Stat(dir, backingName, &st); err == nil {
			return unix.EXDEV
		}
	}
	return nil
}

// hasUploadsUnder reports whether objects may have been made of segments in the directory of
// a path, or below it.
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
