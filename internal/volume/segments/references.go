package segments

import (
	"context"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/marker"
)

// This file is the catalog's side of garbage collection: it finds the uploads and incarnations that
// the volume still references. Package internal/volume/deletion has the other side.

// newCollector connects a garbage collector to the volume's catalog and ownership.
func newCollector(v *Volume) *deletion.Collector {
	return deletion.NewCollector(deletion.Options{
		Queue: v.deletions, Store: v.opt.Store, Group: v.group, Point: v.point, Log: v.log, Metrics: v.opt.Metrics,
		Catalog: deletion.Catalog{
			Usage: v.inUse, Registration: v.registry.Lookup, Uncache: v.uncache, ForgetInode: v.unlinked.forget,
			ForgetIncarnations: func(ctx context.Context, of []marker.Incarnation) {
				v.deleteManifests(ctx, v.forgetIncarnations(of))
			},
		},
		Ownership: deletion.Ownership{
			Check: v.owner.Check, Inherited: v.owner.Inherited, IsClone: v.owner.IsClone,
			Sharing: func() bool { return v.ShareGroup() != "" },
		},
	})
}

type uploadKey = deletion.UploadKey

func keyOf(rec marker.Record) uploadKey { return deletion.KeyOf(rec) }

// inUse scans the whole catalog for references to the candidates, and the directories of the
// candidates' partitions for missing segments.
func (v *Volume) inUse(candidates []marker.Record) *deletion.Usage {
	u := deletion.NewUsage(candidates)
	for _, f := range v.allFiles() {
		f.mu.RLock()
		switch {
		case f.hasMarker() && (len(f.links) > 0 || f.opens.Load() > 0):
			u.Reference(f.rec)
		case f.state == Quarantined:
			f.blockPartitions(u)
		}
		f.mu.RUnlock()
	}
	dirs := map[marker.Incarnation]marker.Incarnation{} // see directoryIncarnation
	for _, rec := range candidates {
		if _, ok := dirs[rec.Incarnation]; !ok {
			dirs[rec.Incarnation] = directoryIncarnation(v, rec.Incarnation)
		}
	}
	v.blockDeletionsForHoles(u, slices.Collect(maps.Values(dirs)))
	for inc, dir := range dirs {
		if inc != dir && u.Blocked(marker.Record{Incarnation: dir}) {
			u.Block(inc)
		}
	}
	return u
}

// directoryIncarnation returns the incarnation of the directory that has the segments of inc. That
// is inc itself, unless the segments are attached and their directory still exists.
func directoryIncarnation(v *Volume, inc marker.Incarnation) marker.Incarnation {
	reg, _ := v.registry.Get(inc)
	if reg.Shift == 0 {
		return inc
	}
	v.mu.RLock()
	defer v.mu.RUnlock()
	for _, p := range v.partitions {
		if p.path == reg.Path && !p.state.ID().IsZero() {
			return p.state.ID()
		}
	}
	return inc
}

// blockPartitions blocks the deletions of every partition in which the quarantined file has a name.
// The caller holds the file's lock.
func (f *File) blockPartitions(u *deletion.Usage) {
	f.v.mu.RLock()
	defer f.v.mu.RUnlock()
	for _, l := range f.links {
		if p := f.v.partitions[l.dir]; p != nil {
			u.Block(p.state.ID())
		} else {
			u.BlockAll()
		}
	}
}

// uncache drops an upload's table, and its objects from the chunk cache.
func (v *Volume) uncache(rec marker.Record) {
	v.tables.Remove(rec)
	if v.opt.Cache == nil {
		return
	}
	partition, err := v.registry.Lookup(rec)
	if err != nil {
		return
	}
	v.opt.Cache.Drop(remote.Of(partition, rec).CacheKeys()[0])
	for _, suffix := range []string{storefmt.SideSuffix, storefmt.IndexSuffix, storefmt.SumsSuffix} {
		v.opt.Cache.Drop(partition.Key(rec, suffix))
	}
}

// forgetIncarnations removes the given incarnations from the registry if their partitions are gone
// and no intent, marker or tombstone refers to them. It returns the incarnations that it removed.
func (v *Volume) forgetIncarnations(of []marker.Incarnation) (gone []marker.Incarnation) {
	v.registry.Lock()
	defer v.registry.Unlock()
	if of = v.unusedIncarnations(of); len(of) == 0 {
		return nil
	}
	// Read the intents, the catalog and the tombstones in this order, which misses no upload that
	// changes state meanwhile. An intent becomes a marker or a tombstone, and a marker a tombstone.
	used := map[marker.Incarnation]bool{}
	if err := addIncarnations(used, v.dirs.intents); err != nil {
		return nil
	}
	u := v.inUse(nil)
	if u.AnyBlocked() {
		return nil
	}
	if err := addIncarnations(used, v.dirs.tombstones); err != nil {
		return nil
	}
	for _, inc := range of {
		if used[inc] || u.IncarnationReferenced(inc) {
			continue
		}
		used[inc] = true
		if err := v.registry.Remove("retire:registry", inc); err != nil {
			v.log.Warn("cannot remove a registry entry", "incarnation", inc, "err", err)
			continue
		}
		gone = append(gone, inc)
	}
	return gone
}

// addIncarnations adds the incarnations of all intents or tombstones in dir to the set.
func addIncarnations(to map[marker.Incarnation]bool, dir int) error {
	names, err := sys.Names(dir)
	for _, name := range names {
		if rec, err := backing.ParseUpload(name); err == nil {
			to[rec.Incarnation] = true
		}
	}
	return err
}

// unusedIncarnations filters out the incarnations that a partition or a tombstone uses. It returns
// nil if the incarnation of any partition is unknown.
func (v *Volume) unusedIncarnations(of []marker.Incarnation) []marker.Incarnation {
	// The queue is read under v.mu. Otherwise a partition could turn its last marker into a
	// tombstone and be removed between the two reads.
	v.mu.RLock()
	defer v.mu.RUnlock()
	used := v.deletions.Incarnations()
	for _, p := range v.partitions {
		if p.stateUnreadable {
			return nil
		}
		used[p.state.ID()] = true
	}
	return slices.DeleteFunc(of, func(inc marker.Incarnation) bool { return used[inc] })
}
