package bucket

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/marker"
)

// These are the suffixes of a segment's files and objects.
const (
	LogSuffix       = ".log"
	IndexSuffix     = ".index"
	TimeIndexSuffix = ".timeindex" // only Kafka
	TxnIndexSuffix  = ".txnindex"  // only Kafka; the aborted transactions
	SnapshotSuffix  = ".snapshot"  // only Kafka; the state of the producers
	ChecksumsSuffix = ".sums"      // only in the store; block checksums of a segment
	SidecarSuffix   = ".side"      // only in the store; the sidecar object
)

// StateDir is the key directory of a volume's heartbeats, manifests and tails.
const StateDir = ".tierfs"

// OwnerFile is the last element of the owner object's key.
const OwnerFile = "owner"

// OwnerKey returns the key of a volume's owner object.
func OwnerKey(prefix, volume string) string { return JoinKey(prefix, volume, OwnerFile) }

// HeartbeatKey returns the key of the heartbeat that a volume's mount with the given epoch writes.
func HeartbeatKey(prefix, volume string, epoch uint64) string {
	return fmt.Sprint(HeartbeatPrefix(prefix, volume), epoch)
}

// HeartbeatPrefix returns the key prefix of all heartbeats of a volume.
func HeartbeatPrefix(prefix, volume string) string {
	return JoinKey(prefix, volume, StateDir, "alive-")
}

// PartitionKey returns the key prefix for a new incarnation of the partition at path.
func PartitionKey(prefix, volume, path string, inc marker.Incarnation) string {
	return JoinKey(prefix, volume, keyPath(path), inc.String())
}

// Key returns the key of a marker's object with the given suffix, such as [LogSuffix] or
// [SidecarSuffix].
func (r Registration) Key(rec marker.Marker, suffix string) string { return r.Stem(rec) + suffix }

// Stem returns the key of a marker's objects without the suffix.
func (r Registration) Stem(rec marker.Marker) string {
	if rec.Shared() {
		return string(r.Folder(rec).Upload(rec.UploadID))
	}
	return r.Prefix + "/" + segment.FormatBaseOffset(rec.Start) + "-" + rec.UploadID.String()
}

// Folder returns the folder that contains all shared uploads of the marker's segment.
func (r Registration) Folder(rec marker.Marker) Folder {
	return FolderOf(r.Shared, rec.Start, rec.LogHash)
}

// SharedKey returns the key prefix of a partition's shared objects in a group. prefix is the share
// prefix, and name is the partition's directory name, which is the same in all volumes.
func SharedKey(prefix, group, name string) string {
	return SharedIn(GroupDir(prefix, group), name)
}

// SharedIn is like [SharedKey], but takes the group's key directory.
func SharedIn(group, name string) string { return group + "/" + keyPath(name) }

// Suffixes returns the suffixes of all objects that an upload may have written. The segment's
// suffix comes last, so that a listing never shows a sidecar file without its segment while they
// are deleted in this order. files are the suffixes of the broker's sidecar files. A marker with
// size 0 was parsed from a file name, so its upload may have any format.
func Suffixes(rec marker.Marker, files []string) []string {
	switch {
	case rec.Size == 0:
		return append(slices.Clone(files), ChecksumsSuffix, SidecarSuffix, LogSuffix)
	case rec.Flags&marker.FlagSidecar != 0:
		return []string{SidecarSuffix, LogSuffix}
	case rec.Flags&marker.FlagBlockChecksums != 0:
		return append(slices.Clone(files), ChecksumsSuffix, LogSuffix)
	}
	return append(slices.Clone(files), LogSuffix)
}

// JoinKey joins the non-empty parts of a key with slashes.
func JoinKey(parts ...string) string {
	var out []string
	for _, p := range parts {
		if p != "" {
			out = append(out, p)
		}
	}
	return strings.Join(out, "/")
}

// maxKeyName is the length to which a directory's name is truncated in keys.
const maxKeyName = 200

// Truncated reports whether the keys of other Kafka partitions can have the same path as those of
// the directory with this name. The name may be complete, or as keys have it.
func Truncated(name string) bool { return len(name) >= maxKeyName && !strings.Contains(name, "/") }

// PartitionNameKey is the entry in the metadata of a segment's object that has the full name of a
// Kafka partition. Only an upload from a [Truncated] directory has it.
const PartitionNameKey = "partition"

// keyPath sanitizes a directory's path for use in a key. Different paths can have the same result;
// the incarnation or the digest makes the key unique. A directory with the name of the owner object
// is renamed, because it would collide with that object in a directory store. Backslashes and
// trailing dots are avoided because Azure does not preserve them.
func keyPath(path string) string {
	parts := strings.Split(path, "/")
	for i, p := range parts {
		p = strings.Map(func(r rune) rune {
			if r <= ' ' || r >= 0x7f || r == '\\' {
				return '_'
			}
			return r
		}, p)
		p = p[:min(len(p), maxKeyName)]
		if strings.HasSuffix(p, ".") {
			p += "_"
		}
		parts[i] = p
	}
	if parts[0] == OwnerFile {
		parts[0] += "_"
	}
	return strings.Join(parts, "/")
}

// The names of a volume's tail indexes and packs in its state directory in the store begin with
// these prefixes. Package tail defines the rest of the names, and the contents.
const (
	TailIndexPrefix = "tail-"
	PackPrefix      = "pack-"
)

var (
	volumeName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)
	// a Kafka cluster id may begin with - or _
	groupName = regexp.MustCompile(`^[A-Za-z0-9_-][A-Za-z0-9._-]{0,62}$`)
)

// ValidName reports whether name is a valid volume name. A name has up to 63 letters, digits, '.',
// '_' and '-', and begins with a letter or digit. It becomes part of keys.
func ValidName(name string) bool { return volumeName.MatchString(name) }

// ValidGroup reports whether name is a valid name for a sharing group. It becomes part of keys.
func ValidGroup(name string) bool { return groupName.MatchString(name) }
