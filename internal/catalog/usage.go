package catalog

import (
	"context"
	"path"
	"slices"

	"github.com/tierfs/tierfs/internal/share"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/marker"
)

// Usage is how much of a store a volume keeps from being deleted.
type Usage struct {
	// Partitions, Segments and Bytes count its private segments and the shared ones that it references.
	Partitions int
	Segments   int64
	Bytes      int64
	// Pinned is the part of Bytes that no other running volume needs.
	Pinned int64
}

// Usage returns the usage of all volumes, by name. It lists all objects, and reads the references
// that no manifest names. A reference counts for the volume that has the writer's name now.
func (c *Catalog) Usage(ctx context.Context) (map[string]Usage, error) {
	usage, partitions := map[string]Usage{}, map[[2]string]bool{}
	count := func(v *Volume, partition string, u *upload, pinned bool) {
		one := usage[v.Name]
		if key := [2]string{v.Name, partition}; !partitions[key] {
			partitions[key] = true
			one.Partitions++
		}
		one.Segments, one.Bytes = one.Segments+1, one.Bytes+u.size
		if pinned {
			one.Pinned += u.size
		}
		usage[v.Name] = one
	}
	for _, v := range c.Volumes() {
		lives, err := listPrivate(ctx, c.opt.Store, v.dir, v.dir+"/")
		if err != nil {
			return nil, err
		}
		for _, l := range lives {
			for _, u := range l.uploads {
				if u.size > 0 {
					count(v, l.path, u, true)
				}
			}
		}
	}
	err := eachSharedPartition(ctx, c.opt.Store, source.JoinKey(c.opt.SharePrefix, share.Dir)+"/", func(uploads []*upload) error {
		partition := path.Base(uploads[0].root)
		if err := c.identifyAll(ctx, partition, uploads); err != nil {
			return err
		}
		for _, u := range uploads {
			holders := u.holders()
			for _, v := range holders {
				if u.size > 0 {
					count(v, partition, u, !slices.ContainsFunc(holders, func(other *Volume) bool { return other != v && other.Running }))
				}
			}
		}
		return nil
	})
	return usage, err
}

// holders returns the volumes under whose names the upload is referenced.
func (u *upload) holders() (out []*Volume) {
	for _, r := range u.refs {
		if r.namesake != nil && !slices.Contains(out, r.namesake) {
			out = append(out, r.namesake)
		}
	}
	return out
}

// identifyAll finds out whose the references of one partition are: from manifests where it can.
func (c *Catalog) identifyAll(ctx context.Context, partition string, uploads []*upload) error {
	var replicas []*replica
	for _, v := range c.volumes {
		for _, d := range v.dirs[partition] {
			replicas = append(replicas, &replica{volume: v, directory: d})
		}
	}
	if err := each(ctx, replicas, c.readReplica); err != nil {
		return err
	}
	named := map[marker.HoldID]*Volume{}
	for _, r := range replicas {
		if r.manifest != nil {
			for _, rec := range r.manifest.Records {
				named[rec.Hold] = r.volume
			}
		}
	}
	return each(ctx, uploads, func(ctx context.Context, u *upload) error {
		for i := range u.refs {
			r := &u.refs[i]
			if v := named[r.hold]; v != nil {
				r.volume, r.namesake, r.known = v, v, true
			}
			if err := c.identify(ctx, u, r); err != nil {
				return err
			}
		}
		return nil
	})
}
