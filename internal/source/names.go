package source

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// Names that tierfs uses in a source.
const (
	StateDir      = ".tierfs"           // in the root: the volume's own state
	PartitionFile = ".tierfs-partition" // in a partition's directory: its incarnation
	TwinPrefix    = ".tierfs-twin-"     // begins the name of a marker that was set aside

	RemoteSuffix   = ".remote"   // of an evicted segment, whose content is its record
	UploadedSuffix = ".uploaded" // of the record beside a segment that is still local

	hiddenPrefix = ".tierfs"
)

// Suffixes of a segment's files and of its objects.
const (
	LogSuffix   = ".log"
	IndexSuffix = ".index"
	SumsSuffix  = ".sums" // only in the store: sums of a segment that its own checksums do not prove
	SideSuffix  = ".side" // only of an object: all files beside the segment
)

// Hidden reports whether a name looks like one of tierfs' own: it begins with .tierfs,
// or ends like a marker. Version 1 hides all of these, and nothing that is tiered may
// have such a name. Others than tierfs may use many of them: whether a name does not
// exist through the mount is what [Reserved] says.
func Hidden(name string) bool {
	return strings.HasPrefix(name, hiddenPrefix) ||
		strings.HasSuffix(name, RemoteSuffix) ||
		strings.HasSuffix(name, UploadedSuffix)
}

// HiddenPath reports whether one of a path's names is [Hidden]: version 1 does not see what lies there.
func HiddenPath(path string) bool { return slices.ContainsFunc(strings.Split(path, "/"), Hidden) }

// Reserved reports whether a name in the directory that is open as dir does not exist
// through the mount, and cannot be made there, because tierfs keeps something of its own
// under it. root says that it is the volume's root. No name of a Kafka or Iggy broker is
// reserved:
//
//   - .tierfs in the root; elsewhere .tierfs-partition, .tierfs-mount-first, and what begins with
//     .tierfs-tmp-, .tierfs-twin- or .tierfs-start- and ends as tierfs ends it;
//   - N.remote and N.uploaded, where N is 20 digits, with or without a suffix;
//   - other names with these suffixes while they are those of a marker, which a remote
//     segment takes along when it is renamed.
func Reserved(dir int, root bool, name string) bool { return ReservedBy(HasMarker, dir, root, name) }

// ReservedBy is [Reserved] with another way to ask for markers than [HasMarker].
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
	return ok && (HasStem(base) || hasMarker(dir, base))
}

// HasStem reports whether a name begins as a segment's files do: with 20 digits.
func HasStem(name string) bool {
	_, _, ok := segment.ParseStem(name)
	return ok
}

// HasMarker reports whether a marker stands in the directory for a visible name that is no
// segment's. While a segment is being evicted or brought back at least one of the two is
// there; a rename between the two looks could hide both, so the first is looked at again.
func HasMarker(dir int, name string) bool {
	return slices.ContainsFunc([]string{name + RemoteSuffix, name + UploadedSuffix, name + RemoteSuffix}, func(backingName string) bool {
		_, err := marker.Read(dir, backingName)
		return !slices.ContainsFunc(notMarker, func(is error) bool { return errors.Is(err, is) })
	})
}

// notMarker are the errors of marker.Read for a missing file and for files that tierfs has
// not made. Any other, such as a wrong checksum, means a damaged marker.
var notMarker = []error{
	marker.ErrSize, marker.ErrMagic,
	unix.ENOENT, unix.ENAMETOOLONG, unix.EISDIR, unix.ELOOP, unix.EINVAL,
}

// SegmentName is the broker's name of the segment that begins at an offset.
func SegmentName(start uint64) string { return segment.Stem(start) + LogSuffix }

// SegmentStart returns the start offset of a name that is a segment's own, N.log.
func SegmentStart(name string) (uint64, bool) {
	start, suffix, ok := segment.ParseStem(name)
	return start, ok && suffix == LogSuffix
}

// RemoteName is what an evicted file is called below; name is what the broker sees.
func RemoteName(name string) string { return markerBase(name) + RemoteSuffix }

// UploadedName is what the record beside a local file is called; name is that of the file.
func UploadedName(name string) string { return markerBase(name) + UploadedSuffix }

// markerBase is what a marker of the visible name is called, without its suffix:
// N for N.log, the whole name for every other. A name that is a bare stem would
// meet N.log's marker, so it gets a suffix that no visible name can have.
func markerBase(name string) string {
	start, suffix, ok := segment.ParseStem(name)
	switch {
	case ok && suffix == LogSuffix:
		return segment.Stem(start)
	case ok && suffix == "":
		return name + RemoteSuffix
	}
	return name
}

// visibleOfBase undoes markerBase.
func visibleOfBase(base string) string {
	if _, suffix, ok := segment.ParseStem(base); ok && suffix == "" {
		return base + LogSuffix
	}
	return strings.TrimSuffix(base, RemoteSuffix)
}

// VisibleOfRemote undoes [RemoteName]; false for a name that has not its form.
func VisibleOfRemote(backingName string) (string, bool) { return visibleOf(backingName, RemoteSuffix) }

// VisibleOfUploaded undoes [UploadedName]; false for a name that has not its form.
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

// Visible returns the name under which a directory entry below is seen through
// the mount; false when it is not seen at all. It goes by the name alone, as [Hidden]
// does.
func Visible(backingName string) (string, bool) {
	if name, ok := VisibleOfRemote(backingName); ok {
		return name, true
	}
	return backingName, !Hidden(backingName)
}

// visibleIn is [Visible] for an entry of the directory that is open as dir, by what is
// [Reserved] there.
func visibleIn(dir int, root bool, backingName string) (string, bool) {
	if !Reserved(dir, root, backingName) {
		return backingName, true
	}
	return VisibleOfRemote(backingName)
}

// UploadFile is what the record of an upload is called among intents and tombstones.
func UploadFile(rec marker.Record) string {
	return fmt.Sprintf("%s-%020d-%s", rec.Incarnation, rec.Start, rec.Own())
}

// ParseUpload undoes [UploadFile], as far as the name goes: the record has no other fields.
func ParseUpload(name string) (marker.Record, error) {
	var rec marker.Record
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

// IsUpload reports whether an intent or a tombstone can have that name.
func IsUpload(name string) bool {
	_, err := ParseUpload(name)
	return err == nil
}
