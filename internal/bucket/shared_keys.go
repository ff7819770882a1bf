package bucket

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/marker"
)

// SharedDir is the key directory, under the share prefix, that contains all shared objects. It is not a
// valid volume name.
const SharedDir = "_shared"

// These are the fixed parts of the names in a folder.
const (
	logSuffix     = ".log"
	sidecarSuffix = ".side"
	refSuffix     = ".ref"
	NoticeSuffix  = ".doomed"
	badSuffix     = ".bad"
	ClaimPrefix   = "claim."
)

// GroupOf returns the name of a cluster's default sharing group, or "" if the id is empty. Kafka accepts
// any text as an id, so an id that cannot be part of a key is hashed.
func GroupOf(cluster string) string {
	if cluster == "" || ValidGroup(cluster) {
		return cluster
	}
	return fmt.Sprintf("id-%x", xxh3.HashString128(cluster).Bytes())
}

// GroupDir returns the key directory of a sharing group, without a trailing slash. prefix is the
// share prefix, and may be empty.
func GroupDir(prefix, group string) string {
	if prefix == "" {
		return SharedDir + "/" + group
	}
	return prefix + "/" + SharedDir + "/" + group
}

// SharedDirOf returns the [GroupDir] that contains key, the key prefix of a shared partition. It returns
// "" if key is not in a group.
func SharedDirOf(key string) string {
	prefix, rest, ok := strings.Cut("/"+key, "/"+SharedDir+"/")
	group, _, _ := strings.Cut(rest, "/")
	if !ok || group == "" {
		return ""
	}
	return GroupDir(strings.TrimPrefix(prefix, "/"), group)
}

// Folder is the key prefix of all uploads of the same bytes, without a trailing slash.
type Folder string

// FolderOf returns the folder of a segment. partition consists of [GroupDir], a slash, and the path
// of the partition's directory. That path must be the same for all volumes, so it omits the
// `-future` or `-delete` suffix of a Kafka log that is being moved or deleted. digest is the
// XXH3-128 of the segment, as in [marker.Marker].
func FolderOf(partition string, start uint64, digest [16]byte) Folder {
	return Folder(fmt.Sprintf("%s%x", FoldersAt(partition, start), digest))
}

// FoldersAt returns the common key prefix of a partition's folders with one base offset.
func FoldersAt(partition string, start uint64) string {
	return partition + "/" + segment.FormatBaseOffset(start) + "-"
}

// Upload returns the stem of an upload in the folder.
func (f Folder) Upload(id marker.UploadID) Stem { return Stem(string(f) + "/" + id.String()) }

// Stem is the common key prefix of an upload's objects, references and deletion notices. A private
// upload, which is not in a folder, can also have references. Its stem is the result of
// Registration.Stem.
type Stem string

// StemOf returns the stem of a key that belongs to a shared or private upload, whatever its suffix
// is. The claims of a folder have a common stem too. The result is empty for any other key.
func StemOf(key string) Stem {
	slash := strings.LastIndexByte(key, '/') + 1
	name, _, dotted := strings.Cut(key[slash:], ".")
	_, err := marker.ParseUploadID(name[strings.LastIndexByte(name, '-')+1:])
	isUploadOrClaim := err == nil || name+"." == ClaimPrefix
	if !dotted || !isUploadOrClaim {
		return ""
	}
	return Stem(key[:slash+len(name)])
}

// KindOf returns the kind of a key that begins with the stem, or 0. refID is set only for a
// reference.
func (s Stem) KindOf(key string) (kind SharedKind, refID marker.RefID) {
	if s.Name()+"." != ClaimPrefix {
		kind, refID, _ = ParseSharedSuffix(key[len(s):])
	} else if ClaimNumber(key) > 0 {
		kind = KindClaim
	}
	return kind, refID
}

// ClaimNumber returns the number of the claim with this key, or 0 for any other key.
func ClaimNumber(key string) uint64 {
	number, isClaim := strings.CutPrefix(key[strings.LastIndexByte(key, '/')+1:], ClaimPrefix)
	n, err := strconv.ParseUint(number, 10, 64)
	if !isClaim || err != nil {
		return 0
	}
	return n
}

// Log returns the key of the segment's object.
func (s Stem) Log() string { return string(s) + logSuffix }

// Sidecar returns the key of the sidecar object, which not every upload has.
func (s Stem) Sidecar() string { return string(s) + sidecarSuffix }

// Ref returns the key of the reference with the given id.
func (s Stem) Ref(refID marker.RefID) string { return string(s) + "." + refID.String() + refSuffix }

// Bad returns the key of the object that marks the upload as damaged.
func (s Stem) Bad() string { return string(s) + badSuffix }

// Name returns the last element of the stem.
func (s Stem) Name() string { return string(s)[strings.LastIndexByte(string(s), '/')+1:] }

func (s Stem) Notice(attempt uint64) string {
	return string(s) + "." + marker.RefID(attempt).String() + NoticeSuffix
}

// Scope returns the key prefix that a deletion lists. For a shared upload this is the whole folder,
// so that the claims are deleted with the last upload. For a private upload it covers only that
// upload.
func (s Stem) Scope() string {
	dir := string(s)[:strings.LastIndexByte(string(s), '/')+1]
	if _, _, _, ok := parseFolder(strings.TrimSuffix(dir, "/")); ok {
		return dir
	}
	return string(s) + "."
}

// SharedKind is the role of an object in the protocol.
type SharedKind int

// These are the kinds of objects in a folder. All except Claim can also belong to a private upload.
const (
	KindLog SharedKind = iota + 1
	KindSidecar
	KindRef
	KindDeletionNotice
	KindClaim
	KindBad
)

// SharedObject is the parsed key of an object in a folder.
type SharedObject struct {
	Partition string // the path of the partition's directory
	Start     uint64
	Digest    [16]byte
	Folder    Folder
	Kind      SharedKind
	Upload    marker.UploadID // zero for a claim
	RefID     marker.RefID    // set only for a reference
	Number    uint64          // set only for a claim
}

// ParseSharedKey parses the key of an object in one of a group's folders. dir is the group's [GroupDir].
// ok is false for any other key.
func ParseSharedKey(dir, key string) (k SharedObject, ok bool) {
	slash := strings.LastIndexByte(key, '/')
	if slash < 0 || !strings.HasPrefix(key, dir+"/") {
		return k, false
	}
	partition, start, digest, ok := parseFolder(key[:slash])
	if !ok || len(partition) <= len(dir) {
		return k, false
	}
	k = SharedObject{Partition: partition[len(dir)+1:], Start: start, Digest: digest, Folder: Folder(key[:slash])}
	name := key[slash+1:]
	if strings.HasPrefix(name, ClaimPrefix) {
		k.Kind = KindClaim
		k.Number = ClaimNumber(name)
		return k, k.Number > 0
	}
	id, suffix, _ := strings.Cut(name, ".")
	upload, err := marker.ParseUploadID(id)
	if err != nil {
		return k, false
	}
	k.Upload = upload
	k.Kind, k.RefID, ok = ParseSharedSuffix("." + suffix)
	return k, ok
}

// ParseSharedSuffix parses the part of a key that follows the stem of a shared or private upload. ok is
// false unless the suffix belongs to a segment, a sidecar object, or an object that this package
// writes. refID is set only for a reference.
func ParseSharedSuffix(suffix string) (kind SharedKind, refID marker.RefID, ok bool) {
	switch suffix {
	case logSuffix:
		return KindLog, 0, true
	case sidecarSuffix:
		return KindSidecar, 0, true
	case badSuffix:
		return KindBad, 0, true
	}
	dot := strings.LastIndexByte(suffix, '.')
	if dot < 1 || suffix[0] != '.' {
		return 0, 0, false
	}
	id, err := marker.ParseRefID(suffix[1:dot])
	switch {
	case err != nil:
		return 0, 0, false
	case suffix[dot:] == refSuffix:
		return KindRef, id, true
	case suffix[dot:] == NoticeSuffix:
		return KindDeletionNotice, 0, true
	}
	return 0, 0, false
}

// parseFolder is the inverse of FolderOf.
func parseFolder(folder string) (partition string, start uint64, digest [16]byte, ok bool) {
	slash := strings.LastIndexByte(folder, '/')
	baseOffset, sum, dashed := strings.Cut(folder[slash+1:], "-")
	if slash < 0 || !dashed || len(sum) != hex.EncodedLen(len(digest)) || strings.ToLower(sum) != sum {
		return "", 0, digest, false
	}
	if _, err := hex.Decode(digest[:], []byte(sum)); err != nil {
		return "", 0, digest, false
	}
	start, suffix, ok := segment.ParseBaseOffset(baseOffset)
	return folder[:slash], start, digest, ok && suffix == ""
}
