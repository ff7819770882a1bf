package catalog

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore"
)

// backup is one tail index below a volume's name, with its packs.
type backup struct {
	tail.Location
	volume *Volume
	// earlier is set if the index is that of an earlier volume of the name, or of another cluster.
	earlier bool
	view    atomic.Pointer[backupView]
	// packBytes is the size of all its packs when the catalog was opened, including the unused ones.
	packBytes int64
}

// backupView is one version of a tail index. It is immutable.
type backupView struct {
	*tail.Index
	at       stamp
	byName   map[string][]*tail.Partition
	removals map[string][]*tail.Removal // by name
	missing  map[tail.PackID]bool       // the packs that the index names and the store lacks
}

// tailKeys has the listed indexes and packs of a volume, by key.
type tailKeys map[string]objstore.Info

// add records an object, and reports whether it is a tail index or a pack of the volume.
func (k tailKeys) add(v *Volume, o objstore.Info) bool {
	at, ok := tail.ParseIndexKey(o.Key)
	if !ok {
		at, _, ok = tail.ParsePackKey(o.Key)
	}
	if ok = ok && at.Dir == v.dir; ok {
		k[o.Key] = o
	}
	return ok
}

func (k tailKeys) sizeBelow(prefix string) (size int64) {
	for key, o := range k {
		if strings.HasPrefix(key, prefix) {
			size += o.Size
		}
	}
	return size
}

// readBackups reads the volume's tail indexes, and adds what its own one says about the volume.
func (c *Catalog) readBackups(ctx context.Context, v *Volume, listed tailKeys) error {
	var own *backup
	for _, key := range slices.Sorted(maps.Keys(listed)) {
		at, isIndex := tail.ParseIndexKey(key)
		if !isIndex {
			continue
		}
		b := &backup{Location: at, volume: v, earlier: true}
		view, err := b.read(ctx, c.opt.Store, listed)
		switch {
		case errors.Is(err, objstore.ErrNotFound):
			continue
		case errors.Is(err, tail.ErrNewer):
			finding := PartitionFinding(Unsupported, "", "%s cannot be used: %v", key, tail.ErrNewer)
			v.Findings = append(v.Findings, finding)
			continue
		case objstore.IsObjectFault(err):
			v.damagedIndex = PartitionFinding(BadObject, "", "the backup of volume %s cannot be used, so the newest records may be missing: %v", v.Name, err)
			v.Findings = append(v.Findings, v.damagedIndex)
			continue
		case err != nil:
			return err
		}
		b.view.Store(view)
		b.packBytes = listed.sizeBelow(b.PackPrefix())
		v.backups = append(v.backups, b)
		same := cmp.Or(v.Owner.Volume, view.Volume) == view.Volume && cmp.Or(v.Cluster, view.Cluster) == view.Cluster
		if same && (own == nil || view.at.compare(own.view.Load().at) > 0) {
			own = b
		}
	}
	v.hasStrayPacks = c.hasStrayPacks(v, listed)
	if own != nil {
		own.earlier = false
		v.addIndexed(own.view.Load())
	}
	return nil
}

// HasDamagedIndex reports whether one of the volume's tail indexes is unusable.
func (v *Volume) HasDamagedIndex() bool { return v.damagedIndex.Kind != "" }

// read reads the index. listed is an earlier listing, which saves requests if it has all packs. It
// may be nil.
func (b *backup) read(ctx context.Context, s *bucket.Bucket, listed tailKeys) (view *backupView, err error) {
	info := listed[b.IndexKey()]
	// A running volume deletes packs after it has merged them into others, and then has a new index.
	for size, try := info.Size, 0; try < 3; size, try = 0, try+1 {
		x, err := b.ReadPartitions(ctx, s, size, b.volume.scope.has)
		if err != nil {
			return nil, err
		}
		if view != nil && x.Written.Equal(view.Written) {
			break
		}
		view = &backupView{Index: x, at: stamp{x.Written, info.Modified}, byName: map[string][]*tail.Partition{}, removals: map[string][]*tail.Removal{}}
		for i, p := range x.Partitions {
			view.byName[p.Name] = append(view.byName[p.Name], &x.Partitions[i])
		}
		for i, r := range x.History {
			view.removals[r.Name] = append(view.removals[r.Name], &x.History[i])
		}
		view.missing = b.absent(x, listed)
		if len(view.missing) > 0 {
			listed = tailKeys{}
			if err := bucket.PagerOf(s, b.PackPrefix()).Each(ctx, func(o objstore.Info) { listed[o.Key] = o }); err != nil {
				return nil, err
			}
			view.missing = b.absent(x, listed)
		}
		if len(view.missing) == 0 {
			break
		}
	}
	return view, nil
}

// absent returns the packs of an index that a listing does not have.
func (b *backup) absent(x *tail.Index, listed tailKeys) map[tail.PackID]bool {
	missing := map[tail.PackID]bool{}
	for id := range x.Packs {
		if listed[b.PackKey(id)].Size == 0 {
			missing[id] = true
		}
	}
	return missing
}

// reload replaces a version of the index that names a deleted pack, unless that has happened
// already. If the index is gone or unusable, the old version stays.
func (b *backup) reload(ctx context.Context, s *bucket.Bucket, stale *backupView) error {
	if b.view.Load() != stale {
		return nil
	}
	view, err := b.read(ctx, s, nil)
	if objstore.IsObjectFault(err) || errors.Is(err, tail.ErrNewer) {
		return nil
	}
	if err == nil {
		b.view.CompareAndSwap(stale, view)
	}
	return err
}

// addIndexed records the volume's identity, and the directories that are newer than its manifests.
func (v *Volume) addIndexed(view *backupView) {
	v.Cluster = cmp.Or(v.Cluster, view.Cluster)
	v.Node = cmp.Or(v.Node, view.Node)
	if view.Clone && v.Owner.Volume == "" {
		v.legacyClone = true
	}
	newer := view.at.compare(v.manifestStamp) >= 0
	for _, p := range view.Partitions {
		if !p.Removed.IsZero() || LayoutOf(p.Name) != layout.Kafka {
			continue
		}
		known := func(d *directory) bool { return d.current && cmp.Or(d.topicID, p.TopicID) == p.TopicID }
		if i := slices.IndexFunc(v.dirs[p.Name], known); i >= 0 {
			v.dirs[p.Name][i].indexed = view.at.date()
		} else if newer {
			v.add(p.Name, &directory{topicID: p.TopicID, at: view.at, indexed: view.at.date(), current: true})
		}
	}
}

// tailReplica is what one tail index says about the partition of a query.
type tailReplica struct {
	*tail.Partition
	backup *backup
	view   *backupView
	epochs kafka.Epochs

	replaced bool // the pieces are those of [tail.Partition.Replaced]
}

// findTails collects the entries of the tail indexes for the topic's partition. Their leader epochs
// count for every query, because an index is usually newer than the manifests.
func (set *replicaSet) findTails() {
	for _, v := range set.c.volumes {
		i := slices.IndexFunc(set.replicas, func(r *replica) bool { return r.volume == v })
		if v.damagedIndex.Kind != "" && set.q.tails && i >= 0 {
			set.add(BadObject, 0, Unbounded, "%s", v.damagedIndex.Text)
		}
		for _, b := range v.backups {
			view := b.view.Load()
			for _, p := range view.byName[set.q.name] {
				if p.TopicID != set.topicID || p.TopicID == "" || !set.mayUseBackup(b, view) {
					continue
				}
				t := &tailReplica{Partition: p, backup: b, view: view, epochs: p.Epochs}
				set.tails = append(set.tails, t)
				if i >= 0 && !b.earlier && p.Removed.IsZero() {
					set.replicas[i].indexed = &report{at: view.at, start: p.Start, epochs: t.epochs}
				}
			}
		}
	}
}

// mayUseBackup reports whether a tail index can be a source for the query.
func (set *replicaSet) mayUseBackup(b *backup, view *backupView) bool {
	switch v := b.volume; {
	case v == set.q.volume && !b.earlier:
		return true
	case set.q.alone, v == set.q.except, view.Clone, !b.earlier && (v.Clone() || set.clones[v]):
		return false
	}
	return cmp.Or(set.q.cluster, view.Cluster) == view.Cluster
}
