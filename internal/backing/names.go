package backing

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/marker"
)

// These are the names that tierfs uses in a backing directory.
const (
	StateDir      = ".tierfs"           // in the root; contains the volume's state
	PartitionFile = ".tierfs-partition" // in a partition directory; contains its incarnation
	TwinPrefix    = ".tierfs-twin-"     // prefix of a marker that was set aside

	RemoteSuffix   = ".remote"   // of an evicted segment, which contains its marker
	UploadedSuffix = ".uploaded" // of the marker next to a segment that is still local

	hiddenPrefix = ".tierfs"
)

// Hidden reports whether a name looks like a name of tierfs, that is, whether it begins with
// .tierfs or has a marker's suffix. Nothing that is tiered may have such a name, because it could
// be taken for a marker. Other programs may still use many of these
// names. [Reserved] decides which names the mount hides.
func Hidden(name string) bool {
	return strings.HasPrefix(name, hiddenPrefix) ||
		strings.HasSuffix(name, RemoteSuffix) ||
		strings.HasSuffix(name, UploadedSuffix)
}

// HiddenPath reports whether any element of path is [Hidden].
func HiddenPath(path string) bool { return slices.ContainsFunc(strings.Split(path, "/"), Hidden) }

// Reserved reports whether tierfs reserves a name in the directory that is open as dir. A reserved
// name is invisible through the mount, and cannot be created there. root is true if dir is the
// volume's root. Kafka and Iggy use none of the reserved names, which are:
//
//   - .tierfs, in the root only;
//   - .tierfs-partition and .tierfs-mount-first;
//   - names that begin with .tierfs-tmp-, .tierfs-twin- or .tierfs-start-, and end like the names
//     that tierfs generates;
//   - N.remote and N.uploaded, where N is 20 digits with or without a suffix;
//   - other names that end in .remote or .uploaded, while such a marker exists. A segment keeps its
//     marker when it is renamed.
func Reserved(dir int, root bool, name string) bool { return ReservedBy(HasMarker, dir, root, name) }

// ReservedBy is like [Reserved], but calls hasMarker instead of [HasMarker].
func ReservedBy(hasMarker func(dir int, name string) bool, dir int, root bool, name string) bool {
	switch {
	case !Hidden(name):
		return false
	case name == StateDir:
		return root
	case name == PartitionFile, name == WipeGuard, durable.IsTemp(name):
		return true
	case strings.HasPrefix(name, TwinPrefix) && strings.HasSuffix(name, RemoteSuffix):
		return true
	case strings.HasPrefix(name, StartPrefix):
		_, ok := SegmentOfStart(name)
		return ok
	}
	base, ok := strings.CutSuffix(name, RemoteSuffix)
	if !ok {
		base, ok = strings.CutSuffix(name, UploadedSuffix)
	}
	return ok && (HasBaseOffset(base) || hasMarker(dir, base))
}

// HasBaseOffset reports whether name begins with 20 digits, as the files of a segment do.
func HasBaseOffset(name string) bool {
	_, _, ok := segment.ParseBaseOffset(name)
	return ok
}

// HasMarker reports whether dir contains a marker for a visible name that does not have the form of
// a segment's name. During an eviction or a rehydration, at least one of the .remote and .uploaded
// markers exists. A rename between the two checks could hide both, so HasMarker checks .remote a
// second time.
func HasMarker(dir int, name string) bool {
	return slices.ContainsFunc([]string{name + RemoteSuffix, name + UploadedSuffix, name + RemoteSuffix}, func(backingName string) bool {
		_, err := marker.Read(dir, backingName)
		return !slices.ContainsFunc(notMarker, func(is error) bool { return errors.Is(err, is) })
	})
}

// notMarker lists the errors of marker.Read for a missing file and for files that tierfs did not
// create. Any other error, such as a wrong checksum, indicates a damaged marker.
var notMarker = []error{
	marker.ErrSize, marker.ErrMagic,
	unix.ENOENT, unix.ENAMETOOLONG, unix.EISDIR, unix.ELOOP, unix.EINVAL,
}

// SegmentName returns the broker's file name for the segment with the given base offset.
func SegmentName(start uint64) string { return segment.FormatBaseOffset(start) + bucket.LogSuffix }

// SegmentBaseOffset returns the base offset in a name of the form N.log, and whether name has that form.
func SegmentBaseOffset(name string) (uint64, bool) {
	start, suffix, ok := segment.ParseBaseOffset(name)
	return start, ok && suffix == bucket.LogSuffix
}

// RemoteName returns the backing file name of the evicted file that the broker sees as name.
func RemoteName(name string) string { return markerBase(name) + RemoteSuffix }

// UploadedName returns the name of the marker next to the local file name.
func UploadedName(name string) string { return markerBase(name) + UploadedSuffix }

// markerBase returns the marker's name for a visible name, without the marker's suffix. It is N for
// N.log, and the whole name otherwise. A bare N would collide with the marker of N.log, so it gets
// a suffix that no visible name can have.
func markerBase(name string) string {
	start, suffix, ok := segment.ParseBaseOffset(name)
	switch {
	case ok && suffix == bucket.LogSuffix:
		return segment.FormatBaseOffset(start)
	case ok && suffix == "":
		return name + RemoteSuffix
	}
	return name
}

// visibleOfBase is the inverse of markerBase.
func visibleOfBase(base string) string {
	if _, suffix, ok := segment.ParseBaseOffset(base); ok && suffix == "" {
		return base + bucket.LogSuffix
	}
	return strings.TrimSuffix(base, RemoteSuffix)
}

// VisibleOfRemote is the inverse of [RemoteName]. It returns false for any other name.
func VisibleOfRemote(backingName string) (string, bool) { return visibleOf(backingName, RemoteSuffix) }

// VisibleOfUploaded is the inverse of [UploadedName]. It returns false for any other name.
func VisibleOfUploaded(backingName string) (string, bool) {
	return visibleOf(backingName, UploadedSuffix)
}

func visibleOf(backingName, suffix string) (string, bool) {
	base, ok := strings.CutSuffix(backingName, suffix)
	if !ok || strings.HasPrefix(backingName, hiddenPrefix) {
		return "", false
	}
	return visibleOfBase(base), true
}

// Visible returns the name under which the mount shows a backing file, or false if the mount hides
// it. Like [Hidden], it considers only the name.
func Visible(backingName string) (string, bool) {
	if name, ok := VisibleOfRemote(backingName); ok {
		return name, true
	}
	return backingName, !Hidden(backingName)
}

// visibleIn is like [Visible] for an entry of the directory that is open as dir, but uses
// [Reserved] to decide what is hidden.
func visibleIn(dir int, root bool, backingName string) (string, bool) {
	if !Reserved(dir, root, backingName) {
		return backingName, true
	}
	return VisibleOfRemote(backingName)
}

// UploadFile returns the file name of an upload's intent or tombstone.
func UploadFile(rec marker.Marker) string {
	return fmt.Sprintf("%s-%020d-%s", rec.Incarnation, rec.Start, rec.UniqueID())
}

// ParseUpload is the inverse of [UploadFile]. The returned marker has only the fields that the name
// contains.
func ParseUpload(name string) (marker.Marker, error) {
	var rec marker.Marker
	parts := strings.Split(name, "-")
	if len(parts) != 3 || len(parts[1]) != 20 {
		return rec, fmt.Errorf("%q is not the name of an upload", name)
	}
	var err1, err2, err3 error
	rec.Incarnation, err1 = marker.ParseIncarnation(parts[0])
	rec.Start, err2 = strconv.ParseUint(parts[1], 10, 64)
	rec.UploadID, err3 = marker.ParseUploadID(parts[2])
	return rec, errors.Join(err1, err2, err3)
}

// IsUpload reports whether name is a valid name for an intent or a tombstone.
func IsUpload(name string) bool {
	_, err := ParseUpload(name)
	return err == nil
}
