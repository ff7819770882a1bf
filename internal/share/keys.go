package share

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// Dir is the directory of keys, below the prefix of a store, that has what volumes share. No volume has such a name.
const Dir = "_shared"

// Suffixes of keys.
const (
	logSuffix    = ".log"
	sideSuffix   = ".side"
	refSuffix    = ".ref"
	noticeSuffix = ".doomed"
	badSuffix    = ".bad"
	claimPrefix  = "claim."
)

// GroupDir begins the keys of all that a group of volumes shares, without a slash at the end. prefix is that of the shared keys, which may be "".
func GroupDir(prefix, group string) string {
	if prefix == "" {
		return Dir + "/" + group
	}
	return prefix + "/" + Dir + "/" + group
}

// DirOf is the GroupDir of the group in which a partition is shared. key begins the keys of that partition; "" if it begins none.
func DirOf(key string) string {
	prefix, rest, ok := strings.Cut("/"+key, "/"+Dir+"/")
	group, _, _ := strings.Cut(rest, "/")
	if !ok || group == "" {
		return ""
	}
	return GroupDir(strings.TrimPrefix(prefix, "/"), group)
}

// Folder begins the keys of all uploads of the same bytes, without a slash at the end.
type Folder string

// FolderOf is the folder of a segment. partition is GroupDir, a slash and the path of the partition's directory, which has to be the same
// for all volumes: that of a Kafka log that is being moved or deleted is without `-future` or `-delete`. digest is the XXH3-128 of the segment's bytes, as
// in [marker.Record].
func FolderOf(partition string, start uint64, digest [16]byte) Folder {
	return Folder(fmt.Sprintf("%s/%s-%x", partition, segment.Stem(start), digest))
}

// Upload is the stem of one upload in the folder.
func (f Folder) Upload(id marker.UploadID) Stem { return Stem(string(f) + "/" + id.String()) }

// Stem begins the keys of an upload's objects and of all refs and marks of deletion for them. Other ones than those in a folder can be held, too: a
// volume's private objects have the stem that source.Registration.Stem returns.
type Stem string

// Log is the key of the segment itself.
func (s Stem) Log() string { return string(s) + logSuffix }

// Side is the key of the object with the files beside the segment. Not every upload has one.
func (s Stem) Side() string { return string(s) + sideSuffix }

// Ref is the key that says that the upload is needed.
func (s Stem) Ref(refID marker.HoldID) string { return string(s) + "." + refID.String() + refSuffix }

// Bad is the key of the object that marks the upload's segment as damaged.
func (s Stem) Bad() string { return string(s) + badSuffix }

// name is the last element of the stem.
func (s Stem) name() string { return string(s)[strings.LastIndexByte(string(s), '/')+1:] }

func (s Stem) notice(attempt uint64) string {
	return string(s) + "." + marker.HoldID(attempt).String() + noticeSuffix
}

// scope begins the keys that a deletion looks at: all of a folder, so that claims go with the last upload, or those of a private object.
func (s Stem) scope() string {
	dir := string(s)[:strings.LastIndexByte(string(s), '/')+1]
	if _, _, _, ok := parseFolder(strings.TrimSuffix(dir, "/")); ok {
		return dir
	}
	return string(s) + "."
}

// Kind says what an object is for.
type Kind int

// What lies in a folder, and, but for claims, beside private objects.
const (
	Log Kind = iota + 1
	Side
	Ref
	DeletionNotice
	Claim
	Bad
)

// Key is what a key in a folder says.
type Key struct {
	Partition string // the path of the partition's directory
	Start     uint64
	Digest    [16]byte
	Folder    Folder
	Kind      Kind
	Upload    marker.UploadID // zero for a claim
	RefID     marker.HoldID   // of a ref
	number    uint64          // of a claim
}

// ParseKey reads a key of a group. dir is that of [GroupDir]. ok is false for every other key.
func ParseKey(dir, key string) (k Key, ok bool) {
	slash := strings.LastIndexByte(key, '/')
	if slash < 0 || !strings.HasPrefix(key, dir+"/") {
		return k, false
	}
	partition, start, digest, ok := parseFolder(key[:slash])
	if !ok || len(partition) <= len(dir) {
		return k, false
	}
	k = Key{Partition: partition[len(dir)+1:], Start: start, Digest: digest, Folder: Folder(key[:slash])}
	name := key[slash+1:]
	if number, isClaim := strings.CutPrefix(name, claimPrefix); isClaim {
		n, err := strconv.ParseUint(number, 10, 64)
		k.Kind, k.number = Claim, n
		return k, err == nil && n > 0
	}
	id, suffix, _ := strings.Cut(name, ".")
	upload, err := marker.ParseUploadID(id)
	if err != nil {
		return k, false
	}
	k.Upload = upload
	k.Kind, k.RefID, ok = ParseSuffix("." + suffix)
	return k, ok
}

// ParseSuffix reads what a key has behind the stem of an upload, be that shared or private. ok is false for what this package has not put there, but for the
// objects themselves. hold is that of a ref.
func ParseSuffix(suffix string) (kind Kind, refID marker.HoldID, ok bool) {
	switch suffix {
	case logSuffix:
		return Log, 0, true
	case sideSuffix:
		return Side, 0, true
	case badSuffix:
		return Bad, 0, true
	}
	dot := strings.LastIndexByte(suffix, '.')
	if dot < 1 || suffix[0] != '.' {
		return 0, 0, false
	}
	id, err := marker.ParseHoldID(suffix[1:dot])
	switch {
	case err != nil:
		return 0, 0, false
	case suffix[dot:] == refSuffix:
		return Ref, id, true
	case suffix[dot:] == noticeSuffix:
		return DeletionNotice, 0, true
	}
	return 0, 0, false
}

// parseFolder reads what FolderOf wrote.
func parseFolder(folder string) (partition string, start uint64, digest [16]byte, ok bool) {
	slash := strings.LastIndexByte(folder, '/')
	stem, sum, dashed := strings.Cut(folder[slash+1:], "-")
	if slash < 0 || !dashed || len(sum) != hex.EncodedLen(len(digest)) || strings.ToLower(sum) != sum {
		return "", 0, digest, false
	}
	if _, err := hex.Decode(digest[:], []byte(sum)); err != nil {
		return "", 0, digest, false
	}
	start, suffix, ok := segment.ParseStem(stem)
	return folder[:slash], start, digest, ok && suffix == ""
}
