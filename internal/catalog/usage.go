package catalog

import (
	"context"
	"path"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/marker"
)

// Usage is how much of a store a volume keeps from being deleted.
type Usage struct {
	// Partitions, Segments and Bytes count its private segments, the shared ones that it references,
	// and for a clone also those that it reads from its original.
	Partitions int
	Segments   int64
	Bytes      int64
	// Pinned is the part of Bytes that it has stored or referenced, and no other running volume needs.
	Pinned int64
	// PinnedEarlier is the part of Bytes that only an earlier volume of the name keeps in the store.
	PinnedEarlier int64
}

// Usage returns the usage of all volumes, by name. It lists all objects, and reads the references
// that no manifest names. A reference counts for the volume that has the writer's name now.
func (c *Catalog) Usage(ctx context.Context) (map[string]Usage, error) {
	t := &tally{usage: map[string]Usage{}, partitions: map[[2]string]bool{}, ofClones: map[cloneUpload]bool{}}
	for _, v := range c.Volumes() {
		if err := c.tallyPrivate(ctx, t, v); err != nil {
			return nil, err
		}
	}
	err := c.eachSharedDirectory(ctx, bucket.JoinKey(c.opt.SharePrefix, bucket.SharedDir)+"/", func(partition string, uploads []*upload) error {
		if err := c.identifyAll(ctx, partition, uploads); err != nil {
			return err
		}
		for _, u := range uploads {
			referrers := u.referrers()
			for _, v := range referrers {
				otherRunning := func(other *Volume) bool { return other != v && other.Running }
				t.add(v, partition, u.id, u.size, !slices.ContainsFunc(referrers, otherRunning))
				t.addEarlier(v, u, u.pinnedByPredecessor(v))
			}
		}
		return nil
	})
	for _, v := range c.Volumes() {
		if err == nil && v.Clone() {
			_, err = c.EachNamed(ctx, v, func(n Named) {
				if n.Current {
					partition := path.Base(path.Dir(path.Dir(n.Stem)))
					t.add(v, partition, n.Marker.UploadID, remote.StoredSize(n.Marker), false)
				}
			})
		}
	}
	return t.usage, err
}

// tally is the state of one call of [Catalog.Usage].
type tally struct {
	usage      map[string]Usage
	partitions map[[2]string]bool // by the names of the volume and the partition
	ofClones   map[cloneUpload]bool
}

// cloneUpload is an upload that was counted for a clone, which both a listing and a manifest can show.
type cloneUpload struct {
	volume *Volume
	id     marker.UploadID
}

func (t *tally) add(v *Volume, partition string, id marker.UploadID, size int64, pinned bool) {
	if size == 0 || t.ofClones[cloneUpload{v, id}] {
		return
	}
	if v.Clone() {
		t.ofClones[cloneUpload{v, id}] = true
	}
	one := t.usage[v.Name]
	if key := [2]string{v.Name, partition}; !t.partitions[key] {
		t.partitions[key] = true
		one.Partitions++
	}
	one.Segments, one.Bytes = one.Segments+1, one.Bytes+size
	if pinned {
		one.Pinned += size
	}
	t.usage[v.Name] = one
}

func (t *tally) addEarlier(v *Volume, u *upload, pinned bool) {
	if pinned && u.size > 0 {
		one := t.usage[v.Name]
		one.PinnedEarlier += u.size
		t.usage[v.Name] = one
	}
}

func (c *Catalog) tallyPrivate(ctx context.Context, t *tally, v *Volume) error {
	privateDirs, err := listPrivate(ctx, bucket.PagerBelow(c.opt.Store, v.dir), v.dir)
	for _, l := range privateDirs {
		if v.Node != "" && strings.Contains(l.path, "/") { // another installation's: Kafka does not nest partitions
			continue
		}
		partition, err := c.fullPath(ctx, l.path, l.uploads[0].stem)
		if err != nil {
			return err
		}
		for _, u := range l.uploads {
			t.add(v, partition, u.id, u.size, true)
			t.addEarlier(v, u, v.byPredecessor(u.stored))
		}
	}
	return err
}

// referrers returns the volumes under whose names the upload is referenced.
func (u *upload) referrers() (out []*Volume) {
	for _, r := range u.refs {
		if r.nameOwner != nil && !slices.Contains(out, r.nameOwner) {
			out = append(out, r.nameOwner)
		}
	}
	return out
}

// identifyAll finds the owners of one partition's references, from manifests where possible.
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
	named := map[marker.RefID]*Volume{}
	for _, r := range replicas {
		if r.manifest != nil && r.volume.OwnsReferences() {
			for _, rec := range r.manifest.Records {
				named[rec.RefID] = r.volume
			}
		}
	}
	return each(ctx, uploads, func(ctx context.Context, u *upload) error {
		for i := range u.refs {
			r := &u.refs[i]
			if v := named[r.id]; v != nil {
				r.volume = v
				r.nameOwner = v
				r.known = true
			}
			if err := c.identify(ctx, u, r); err != nil {
				return err
			}
		}
		return nil
	})
}
