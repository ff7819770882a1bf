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
//
// For example, the volume a is running, and b is dead. Both reference a shared upload of 100 MiB with the
// offsets 0 to 99, and b has a private upload of 30 MiB with the offsets 100 to 129:
//
//	Volume  Segments  Bytes    Pinned
//	a       1         100 MiB  100 MiB  no other running volume needs the shared upload
//	b       2         130 MiB  30 MiB   a still needs the shared upload
type Usage struct {
	// Partitions, Segments and Bytes count the volume's private uploads, the shared ones that it
	// references, and for a clone also those that it reads from its original.
	Partitions int
	Segments   int64
	Bytes      int64
	// Pinned is the part of Bytes that the volume has stored or referenced, and that no other running
	// volume needs.
	Pinned int64
	// PinnedEarlier is the part of Bytes that only an earlier volume of the name keeps in the store. If a
	// new disk takes the name b in the example, that is the 30 MiB.
	PinnedEarlier int64
}

// Usage returns the usage of all volumes, by name. It lists all objects, and reads the references
// that no manifest names. A reference counts for the volume that has the writer's name now.
func (c *Catalog) Usage(ctx context.Context) (map[string]Usage, error) {
	t := &tally{c: c, usage: map[string]Usage{}, partitions: map[volumePartition]bool{}, ofClones: map[cloneUpload]bool{}}
	for _, v := range c.Volumes() {
		if err := t.countPrivate(ctx, v); err != nil {
			return nil, err
		}
	}

	shared := bucket.JoinKey(c.opt.SharePrefix, bucket.SharedDir) + "/"
	err := c.eachSharedDirectory(ctx, shared, func(partition string, uploads []*upload) error {
		return t.countShared(ctx, partition, uploads)
	})
	if err != nil {
		return nil, err
	}

	// This step comes last, so that an upload that a clone pins has already been counted as pinned.
	for _, v := range c.Volumes() {
		if !v.Clone() {
			continue
		}
		if err := t.countBorrowed(ctx, v); err != nil {
			return nil, err
		}
	}
	return t.usage, nil
}

// tally is the state of one call of [Catalog.Usage].
type tally struct {
	c          *Catalog
	usage      map[string]Usage
	partitions map[volumePartition]bool // those that are counted
	ofClones   map[cloneUpload]bool     // those that are counted, because a listing and a manifest can both show one
}

type volumePartition struct{ volume, partition string }

type cloneUpload struct {
	clone *Volume
	id    marker.UploadID
}

// countPrivate counts the uploads below a volume's name, all of which it pins.
func (t *tally) countPrivate(ctx context.Context, v *Volume) error {
	dirs, err := listPrivate(ctx, bucket.PagerBelow(t.c.opt.Store, v.dir), v.dir)
	if err != nil {
		return err
	}

	for _, dir := range dirs {
		// Kafka does not nest partitions, so such a directory belongs to another installation.
		if v.Node != "" && strings.Contains(dir.path, "/") {
			continue
		}
		partition, err := t.c.fullPath(ctx, dir.path, dir.uploads[0].stem)
		if err != nil {
			return err
		}
		for _, u := range dir.uploads {
			t.add(v, partition, u.id, u.size, true)
			if v.byPredecessor(u.stored) {
				t.addPinnedEarlier(v, u.size)
			}
		}
	}
	return nil
}

// countShared counts the shared uploads of one partition for each volume that references them.
func (t *tally) countShared(ctx context.Context, partition string, uploads []*upload) error {
	if err := t.c.identifyAll(ctx, partition, uploads); err != nil {
		return err
	}

	for _, u := range uploads {
		referrers := u.referrers()
		for _, v := range referrers {
			neededByOther := slices.ContainsFunc(referrers, func(other *Volume) bool { return other != v && other.Running })
			t.add(v, partition, u.id, u.size, !neededByOther)
			if u.pinnedByPredecessor(v) {
				t.addPinnedEarlier(v, u.size)
			}
		}
	}
	return nil
}

// countBorrowed counts the uploads that a clone reads from its original. Only its manifests show them.
func (t *tally) countBorrowed(ctx context.Context, clone *Volume) error {
	_, err := t.c.EachNamed(ctx, clone, func(n Named) {
		if n.Current {
			partition := path.Base(path.Dir(path.Dir(n.Stem))) // a stem ends with PARTITION/FOLDER/UPLOAD
			t.add(clone, partition, n.Marker.UploadID, remote.StoredSize(n.Marker), false)
		}
	})
	return err
}

// add counts one upload for a volume. size is 0 if the store has only other objects of the upload.
func (t *tally) add(v *Volume, partition string, id marker.UploadID, size int64, pinned bool) {
	if size == 0 || t.ofClones[cloneUpload{v, id}] {
		return
	}
	if v.Clone() {
		t.ofClones[cloneUpload{v, id}] = true
	}

	usage := t.usage[v.Name]
	if key := (volumePartition{v.Name, partition}); !t.partitions[key] {
		t.partitions[key] = true
		usage.Partitions++
	}
	usage.Segments++
	usage.Bytes += size
	if pinned {
		usage.Pinned += size
	}
	t.usage[v.Name] = usage
}

func (t *tally) addPinnedEarlier(v *Volume, size int64) {
	if size > 0 {
		usage := t.usage[v.Name]
		usage.PinnedEarlier += size
		t.usage[v.Name] = usage
	}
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

// identifyAll finds the owners of one partition's references. One manifest names many references, so
// reading the manifests first saves a request for each of those.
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
