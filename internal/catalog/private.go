package catalog

import (
	"context"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// Any volume may have private uploads of a partition, whatever its manifests say: a new replica
// uploads before a manifest lists it, and the uploads of a removed one stay for a while. They may be
// the only copy of some records, or the only evidence of an election.

// findPrivateDirs adds the private uploads of the partition in all volumes, with their owners.
func (ul *uploadListing) findPrivateDirs(ctx context.Context) error {
	var mu sync.Mutex
	keyDir := path.Base(path.Dir(bucket.PartitionKey("", "volume", ul.q.name, marker.Incarnation{})))
	candidates := slices.DeleteFunc(slices.Clone(ul.c.volumes), func(v *Volume) bool {
		hasNone := v.keyDirs.excludes(keyDir) && v.privateDirs == nil
		return hasNone && !ul.expectsPrivate(v) && ul.layout == layout.Kafka
	})
	return each(ctx, candidates, func(ctx context.Context, v *Volume) error {
		privateDirs, err := ul.privateDirsOf(ctx, v)
		mu.Lock()
		defer mu.Unlock()
		for _, l := range privateDirs {
			ul.owners[l] = v
			ul.addPrivateDir(l)
		}
		return err
	})
}

// privateDirsOf returns a volume's private uploads under the partition's name, if the query can use them.
func (ul *uploadListing) privateDirsOf(ctx context.Context, v *Volume) ([]*privateDir, error) {
	expected := ul.expectsPrivate(v)
	if !expected && !ul.mayBeReplica(v) {
		return nil, nil
	}
	// Since the first listing, an upload may have replaced the pack that a retry has not found.
	retriesTail := len(ul.tails) > 0 && len(ul.q.unusable) > 0
	if v.privateDirs != nil && !retriesTail {
		return v.privateDirs[ul.q.name], nil
	}
	dir := path.Dir(bucket.PartitionKey("", v.dir, ul.q.name, marker.Incarnation{}))
	if !expected {
		if absent, err := v.keyDirs.lacks(ctx, dir); absent || err != nil {
			return nil, err
		}
	}
	return listPrivate(ctx, ul.pager(dir, false), v.dir)
}

// expectsPrivate reports whether a volume is known to have the partition, and not known to share its
// segments. Such a volume may add a private upload at any time.
func (set *replicaSet) expectsPrivate(v *Volume) bool {
	if v == set.q.volume {
		return true
	}
	i := slices.IndexFunc(set.replicas, func(r *replica) bool { return r.volume == v })
	if i < 0 {
		ofVolume := func(t *tailReplica) bool { return t.backup.volume == v }
		return set.mayBeReplica(v) && slices.ContainsFunc(set.tails, ofVolume)
	}
	markers := set.replicas[i].markers()
	return len(markers) == 0 || !markers[len(markers)-1].Shared()
}

// mayBeReplica reports whether the query can use what a volume has uploaded of its topic.
func (set *replicaSet) mayBeReplica(v *Volume) bool {
	return set.topicID != "" && set.mayUse(v) && !set.clones[v] && !v.Seen.IsZero() && !set.mayBeLegacyClone(v)
}

func (ul *uploadListing) addPrivateDir(l *privateDir) {
	ul.listed[l.prefix] = len(l.uploads)
	for _, u := range l.uploads {
		ul.uploads[u.stem] = u
	}
}

// keyDirs caches which key directories a volume has, so that queries need not list each partition in
// each volume. A call reads at most one more page, so a single query never waits for the whole
// listing of a large volume.
type keyDirs struct {
	store  objstore.Store
	prefix string // of the volume, with the final slash

	lock  chan struct{} // guards the following fields, and is held across a request
	calls int
	found map[string]bool
	after string      // the key at which the listing continues
	ended atomic.Bool // found no longer changes, and may be read without the lock
}

// directListings is the number of calls before keyDirs reads its first page. For so few queries, the
// listings of single partitions are cheaper.
const directListings = 4

func newKeyDirs(s objstore.Store, volumeDir string) *keyDirs {
	return &keyDirs{store: s, prefix: volumeDir + "/", lock: make(chan struct{}, 1), found: map[string]bool{}}
}

// lacks reports whether a key directory directly below the volume's is known not to exist.
func (k *keyDirs) lacks(ctx context.Context, dir string) (absent bool, err error) {
	select {
	case k.lock <- struct{}{}:
		defer func() { <-k.lock }()
	case <-ctx.Done():
		return false, ctx.Err()
	}
	k.calls++
	if k.calls > directListings && !k.covers(dir) {
		err = k.readPage(ctx)
	}
	return k.covers(dir) && !k.found[dir], err
}

// excludes reports whether the whole listing is known, and lacks a directory of this name. It spares each
// query a goroutine for each volume. k may be nil.
func (k *keyDirs) excludes(name string) bool {
	return k != nil && k.ended.Load() && !k.found[k.prefix+name]
}

func (k *keyDirs) covers(dir string) bool { return k.ended.Load() || dir+"/" < k.after }

func (k *keyDirs) readPage(ctx context.Context) error {
	page, err := objstore.NextPage(ctx, k.store, k.prefix, k.after, objstore.ListOptions{Delimited: true})
	if err != nil {
		return err
	}
	for _, o := range page.Objects {
		k.after = o.Key
		if name, _, nested := strings.Cut(o.Key[len(k.prefix):], "/"); nested {
			k.found[k.prefix+name] = true
			k.after = k.prefix + name + "0" // skips the directory, because '0' follows '/'
		}
	}
	k.ended.Store(!page.More)
	return nil
}
