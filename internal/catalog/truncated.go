package catalog

import (
	"cmp"
	"context"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Keys contain only the beginning of a long directory name, so that several partitions can have
// their uploads in one folder. This file finds the partition of each such upload.

// unknownSuffix follows the truncated name of an upload whose partition the store does not record.
// The result is not the name of any partition.
const unknownSuffix = "..."

// longNames relates objects to the partitions whose names are truncated in keys.
type longNames struct {
	loading chan struct{} // a lock that guards the assignment of byID, and is held across requests
	// byID has a partition's name for each incarnation, upload id and reference id in its manifests.
	// All these ids are random. The map is nil until it is loaded, and immutable afterwards.
	byID   map[string]string
	byStem sync.Map // caches the names that the metadata of uploads has given
}

// namesByID returns [longNames.byID], and reads the manifests for it on the first call.
func (c *Catalog) namesByID(ctx context.Context) (map[string]string, error) {
	select {
	case c.long.loading <- struct{}{}:
		defer func() { <-c.long.loading }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if c.long.byID != nil {
		return c.long.byID, nil
	}
	names := map[*replica]string{}
	for _, v := range c.volumes {
		for name, dirs := range v.dirs {
			for _, d := range dirs {
				names[&replica{volume: v, directory: d}] = name
			}
		}
		for name, removals := range v.removals {
			for _, r := range removals {
				names[&replica{volume: v, directory: r.directory()}] = name
			}
		}
	}
	maps.DeleteFunc(names, func(_ *replica, name string) bool { return !bucket.Truncated(name) })
	byID := map[string]string{}
	var mu sync.Mutex
	err := each(ctx, slices.Collect(maps.Keys(names)), func(ctx context.Context, r *replica) error {
		err := c.readReplica(ctx, r)
		mu.Lock()
		defer mu.Unlock()
		byID[r.inc.String()] = names[r]
		for _, rec := range r.markers() {
			byID[rec.Incarnation.String()] = names[r]
			byID[rec.RefID.String()] = names[r]
			if r.manifest.Registry[rec.Incarnation.String()].Shift == 0 { // otherwise it is the source's
				byID[rec.UploadID.String()] = names[r]
			}
		}
		return err
	})
	if err == nil {
		c.long.byID = byID
	}
	return byID, err
}

// fullPath returns the directory of an upload whose keys have the path dir and begin with stem. If
// dir is truncated, the result is the partition's name, or else dir with unknownSuffix.
func (c *Catalog) fullPath(ctx context.Context, dir, stem string) (string, error) {
	if !bucket.Truncated(dir) {
		return dir, nil
	}
	byID, err := c.namesByID(ctx)
	if err != nil {
		return "", err
	}
	// The stem ends with the upload id. A private upload is in the folder of its incarnation.
	if name := cmp.Or(byID[stem[strings.LastIndexAny(stem, "/-")+1:]], byID[path.Base(path.Dir(stem))]); name != "" {
		return name, nil
	}
	if name, ok := c.long.byStem.Load(stem); ok {
		return cmp.Or(name.(string), dir+unknownSuffix), nil
	}
	info, err := c.opt.Store.Head(ctx, stem+bucket.LogSuffix)
	if err != nil && !objstore.IsObjectFault(err) {
		return "", err
	}
	name, _, _ := partitionName(info.Metadata[bucket.PartitionNameKey])
	name = cmp.Or(name, byID[info.Metadata[remote.IncarnationKey]])
	if err == nil {
		c.long.byStem.Store(stem, name)
	}
	return cmp.Or(name, dir+unknownSuffix), nil
}

// byFullPath groups uploads whose keys have the path dir by [Catalog.fullPath].
func (c *Catalog) byFullPath(ctx context.Context, dir string, uploads []*upload) (map[string][]*upload, error) {
	if !bucket.Truncated(dir) {
		return map[string][]*upload{dir: uploads}, nil
	}
	groups := map[string][]*upload{}
	var mu sync.Mutex
	return groups, each(ctx, uploads, func(ctx context.Context, u *upload) error {
		name, err := c.fullPath(ctx, dir, u.stem)
		mu.Lock()
		defer mu.Unlock()
		groups[name] = append(groups[name], u)
		return err
	})
}

// eachSharedDirectory is [eachSharedPartition] that separates the partitions in one folder.
func (c *Catalog) eachSharedDirectory(ctx context.Context, below string, visit func(dir string, uploads []*upload) error) error {
	return eachSharedPartition(ctx, bucket.PagerOf(c.opt.Store, below), func(uploads []*upload) error {
		groups, err := c.byFullPath(ctx, sharedPath(uploads[0].root), uploads)
		for dir, group := range groups {
			if err == nil {
				err = visit(dir, group)
			}
		}
		return err
	})
}

// dropOtherPartitions forgets the listed uploads of other partitions in the same folder. It returns
// the uploads that may be of any of them. An upload with the bytes of a named segment is its copy.
func (col *collector) dropOtherPartitions(ctx context.Context) (unknown map[*upload]bool, err error) {
	if !bucket.Truncated(col.q.name) {
		return nil, nil
	}
	col.namesByID, err = col.c.namesByID(ctx)
	if err != nil {
		return nil, err
	}
	unnamed := slices.DeleteFunc(slices.Collect(maps.Values(col.listing.uploads)), func(u *upload) bool {
		return col.of[u] != nil || u.size == 0 || col.shiftOf(u) != 0
	})
	groups, err := col.c.byFullPath(ctx, col.q.name, unnamed)
	unknown = map[*upload]bool{}
	for name, uploads := range groups {
		for _, u := range uploads {
			if name == col.q.name+unknownSuffix {
				unknown[u] = col.segments[segmentKey{u.start, u.digest}] == nil
			} else if name != col.q.name {
				delete(col.listing.uploads, u.stem)
			}
		}
	}
	return unknown, err
}

const whyUnattributed = "the key has a truncated name, no manifest identifies the upload, and its metadata does not name a partition"

// reportUnattributed reports the first upload of an unknown partition that could extend the log. A
// seeded replica needs no such finding, because it fetches the rest from the leader.
func (cb *chainBuilder) reportUnattributed() {
	i := slices.IndexFunc(cb.unattributed, func(p *probe) bool {
		mayPrecede := !cb.start.known && p.start < cb.Start
		return p.rec.End >= cb.End() || mayPrecede
	})
	if i < 0 || cb.q.group != "" {
		return
	}
	p := cb.unattributed[i]
	cb.keepsObjects = true
	cb.add(Conflict, cb.End(), Unbounded, "the offsets %d to %d in %s are left out, because they may be of this partition or of another one: %s",
		p.start, p.rec.End, p.stem+bucket.LogSuffix, whyUnattributed)
}
