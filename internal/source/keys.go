package source

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/share"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// OwnerFile ends the key of the object that says who owns a volume.
const OwnerFile = "owner"

// OwnerKey is the key of a volume's owner object.
func OwnerKey(prefix, volume string) string { return JoinKey(prefix, volume, OwnerFile) }

// HeartbeatKey is the key of the sign of life that a volume's mount of an epoch gives.
func HeartbeatKey(prefix, volume string, epoch uint64) string {
	return fmt.Sprint(HeartbeatPrefix(prefix, volume), epoch)
}

// HeartbeatPrefix begins the keys of all signs of life of a volume.
func HeartbeatPrefix(prefix, volume string) string {
	return JoinKey(prefix, volume, StateDir, "alive-")
}

// PartitionKey begins the keys of a new incarnation of the partition that has the path.
func PartitionKey(prefix, volume, path string, inc marker.Incarnation) string {
	return JoinKey(prefix, volume, keyPath(path), inc.String())
}

// Key is that of a record's object; suffix is that of the file: ".log" for
// the segment, ".index" and so on for the files beside it.
func (r Registration) Key(rec marker.Record, suffix string) string { return r.Stem(rec) + suffix }

// Stem is what the keys of a record's objects have before their suffix.
func (r Registration) Stem(rec marker.Record) string {
	if rec.Shared() {
		return string(r.Folder(rec).Upload(rec.UploadID))
	}
	return r.Prefix + "/" + segment.Stem(rec.Start) + "-" + rec.UploadID.String()
}

// Folder has all shared uploads of a record's bytes.
func (r Registration) Folder(rec marker.Record) share.Folder {
	return share.FolderOf(r.Shared, rec.Start, rec.LogHash)
}

// SharedKey begins the keys of what a group of volumes shares of a partition. name is that of its directory in all of them. prefix is that of shared objects.
func SharedKey(prefix, group, name string) string {
	return SharedIn(share.GroupDir(prefix, group), name)
}

// SharedIn is SharedKey for who knows the directory of keys of the group.
func SharedIn(group, name string) string { return group + "/" + keyPath(name) }

// Suffixes are those of all objects that an upload may have put; that of the segment comes last, so that a listing never shows a
// file beside nothing. files are the suffixes of the broker's files beside a segment. A record of which only the name is known,
// without a size, may be of any form.
func Suffixes(rec marker.Record, files []string) []string {
	switch {
	case rec.Size == 0:
		return append(slices.Clone(files), SumsSuffix, SideSuffix, LogSuffix)
	case rec.Flags&marker.FlagSide != 0:
		return []string{SideSuffix, LogSuffix}
	case rec.Flags&marker.FlagSums != 0:
		return append(slices.Clone(files), SumsSuffix, LogSuffix)
	}
	return append(slices.Clone(files), LogSuffix)
}

// JoinKey joins parts of a key with slashes. Empty parts are left out.
func JoinKey(parts ...string) string {
	var out []string
	for _, p := range parts {
		if p != "" {
			out = append(out, p)
		}
	}
	return strings.Join(out, "/")
}

// keyPath makes a directory's path fit for a key. It is there for people: the
// incarnation alone makes the key unique. A directory called like the owner object
// would be an object and a directory at once in stores that are directories; a
// backslash, and a dot at the end of a name, do not stay what they are in Azure.
func keyPath(path string) string {
	parts := strings.Split(path, "/")
	for i, p := range parts {
		p = strings.Map(func(r rune) rune {
			if r <= ' ' || r >= 0x7f || r == '\\' {
				return '_'
			}
			return r
		}, p)
		p = p[:min(len(p), 200)]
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
