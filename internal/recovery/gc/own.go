package gc

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

// object is what gc keeps of a listed object.
type object struct {
	key    string
	size   int64
	stored time.Time
}

// ownObjects are the objects under a volume's name, by kind.
type ownObjects struct {
	dir                                   string // their key prefix, without the final slash
	private, manifests, heartbeats, owner []object
	indexes, packs                        []object // of the backup

	foreign         []string  // keys that this volume did not write
	newerVersionKey string    // one key that a later version has written; empty if there is none
	seen            time.Time // when the newest object that is not foreign was stored
}

var (
	heartbeatName = regexp.MustCompile(`^alive-[0-9]+$`)
	manifestName  = regexp.MustCompile(`^(manifest|(manifest|deleted|history)-[0-9a-f]{32}|attach-[0-9a-f]{16})$`)
	// A later version would name its objects as this one does. Tools and people add dots, capitals or
	// spaces, or append something to a suffix, as in ".log.bak".
	newerVersionName   = regexp.MustCompile(`^[a-z][a-z0-9-]*(/[^/. $]+)*$`)
	newerVersionSuffix = regexp.MustCompile(`^(\.[0-9a-f]{8,})?\.[a-z]+$`)
)

// listOwn lists the objects below a volume's name.
func listOwn(ctx context.Context, o Options, name string) (*ownObjects, error) {
	own := &ownObjects{dir: bucket.JoinKey(o.Prefix, name)}
	var all []object
	nested := map[string]bool{} // volumes of other installations, whose prefix begins with dir
	err := o.pager("listing", own.dir+"/", func() int { return len(all) }).Each(ctx, func(info objstore.Info) {
		all = append(all, object{info.Key, info.Size, info.Modified})
		if dir := volumeDirOf(info.Key); len(dir) > len(own.dir) {
			nested[dir] = true
		}
	})
	for _, one := range all {
		if inNested(nested, one.key) || !own.add(one) {
			own.foreign = append(own.foreign, one.key)
		} else if one.stored.After(own.seen) {
			own.seen = one.stored
		}
	}
	return own, err
}

// pager returns a listing that reports the progress of a step before each request.
func (o Options) pager(step, prefix string, done func() int) *bucket.Pager {
	return &bucket.Pager{Store: o.Store, Prefix: prefix, BeforeRequest: func() error {
		o.progress(step, int64(done()), 0)
		return nil
	}}
}

// volumeDirOf returns a volume's key prefix if key is its owner object or in its state directory,
// and "" otherwise.
func volumeDirOf(key string) string {
	if dir, ok := strings.CutSuffix(key, "/"+bucket.OwnerFile); ok {
		return dir
	}
	return key[:max(0, strings.LastIndex(key, "/"+backing.StateDir+"/"))]
}

// inNested reports whether a key is a segment's object of one of the volumes.
func inNested(volumes map[string]bool, key string) bool {
	for i := 0; len(volumes) > 0 && i < len(key); i++ {
		if key[i] == '/' && volumes[key[:i]] {
			if _, ok := bucket.ParseKey(key[:i], key); ok {
				return true
			}
		}
	}
	return false
}

// add records an object. It returns false if tierfs did not write it.
func (own *ownObjects) add(o object) bool {
	name, inState := strings.CutPrefix(o.key, own.dir+"/"+backing.StateDir+"/")
	k, isUpload := bucket.ParseKey(own.dir, o.key)
	switch {
	case o.key == own.dir+"/"+bucket.OwnerFile:
		own.owner = append(own.owner, o)
	case inState && heartbeatName.MatchString(name):
		own.heartbeats = append(own.heartbeats, o)
	case inState && name == bucket.ClusterStateFile, inState && manifestName.MatchString(name):
		own.manifests = append(own.manifests, o)
	case inState && own.addTail(o):
	case isUpload && knownSuffix(k.Suffix):
		own.private = append(own.private, o)
	case inState && newerVersionName.MatchString(name), isUpload && newerVersionSuffix.MatchString(k.Suffix):
		own.newerVersionKey = cmp.Or(own.newerVersionKey, o.key)
	default:
		return false
	}
	return true
}

// knownSuffix reports whether this version gives an object of a private upload such a suffix.
func knownSuffix(suffix string) bool {
	switch suffix {
	case bucket.LogSuffix, bucket.ChecksumsSuffix, bucket.SidecarSuffix, bucket.Stem("").Bad():
		return true
	}
	// a volume that shares deletes all uploads in steps
	if kind, _, _ := bucket.ParseSharedSuffix(suffix); kind == bucket.KindDeletionNotice {
		return true
	}
	return slices.ContainsFunc(layout.Brokers(), func(b *layout.Broker) bool {
		return slices.Contains(b.SidecarSuffixes(), suffix)
	})
}

// parse returns the stem of a private object, and what its key says.
func (own *ownObjects) parse(o object) (stem string, k bucket.Stored) {
	k, _ = bucket.ParseKey(own.dir, o.key)
	return strings.TrimSuffix(o.key, k.Suffix), k
}
