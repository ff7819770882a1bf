package segments

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/base/alert"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/volume/keepdeleted"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
)

// This file connects the volume to package internal/volume/keepdeleted, which keeps deleted topics in the
// store for Options.KeepDeleted.

// Deleted returns the keeper of the partitions that the broker has removed.
func (v *Volume) Deleted() *keepdeleted.Keeper { return v.deleted }

func openKeeper(v *Volume) (*keepdeleted.Keeper, error) {
	sharePrefix := v.opt.Share.Prefix
	if v.opt.Share == (Sharing{}) {
		sharePrefix = v.opt.Prefix
	}
	k, err := keepdeleted.Open(keepdeleted.Options{
		Period: v.opt.KeepDeleted, StateDir: v.dirs.base, Store: v.opt.Store, Prefix: v.opt.Prefix, SharePrefix: sharePrefix,
		Queue: v.deletions, Step: v.step, Point: v.point, Log: v.log,
		Volume: keepdeleted.Volume{
			Identity: func() backing.Identity {
				id := v.Identity()
				return backing.Identity{ID: id.ID, Name: id.Name}
			},
			CheckOwner: v.CheckOwner,
			Tombstone:  func(m *storefmt.Manifest) error { return tombstoneUntracked(v, m) },
		},
	})
	if err != nil {
		return nil, fmt.Errorf("%s/%s: %w", backing.StateDir, storefmt.DeletedDir, err)
	}
	return k, nil
}

// renameKeeping calls rename, which gives a directory the path to. If the broker thereby removes a
// tiered partition, the partition's uploads are kept.
func renameKeeping(v *Volume, dir handle.Handle, to string, rename func() error) error {
	if !v.deleted.Enabled() || v.opt.Store == nil || v.owner.IsClone() {
		return rename()
	}
	broker := v.Broker()
	p := v.loadedPartition(dir)
	if broker == nil || broker.Kind() != layout.Kafka || p == nil || p.Reason() != "" || broker.Moving(p.Path()) {
		return rename()
	}
	if _, reason := broker.Classify(to); reason != layout.Deleted {
		return rename()
	}
	defer v.deleted.RetainAll()()
	m, err := p.finalManifest(broker)
	if err != nil {
		v.log.Error("cannot describe a partition that the broker removes; its objects are not kept", "partition", p.Path(), "err", err, alert.Event())
	}
	if m == nil {
		return rename()
	}
	return v.deleted.Keep(m, rename)
}

// finalManifest describes the partition as it is now. It returns nil if there is nothing to keep.
func (p *Partition) finalManifest(broker *layout.Broker) (*storefmt.FinalManifest, error) {
	v := p.v
	first := p.FirstOffset()
	m, err := p.lastManifest()
	if err != nil {
		return nil, err
	}
	if m == nil { // no segment is uploaded, but the partition may have a tail
		m = &storefmt.Manifest{Path: p.Path(), Layout: broker.Kind(), Next: first, Compacted: p.Compacted()}
	}
	dir, err := v.openDir(p.dir)
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	// The manifest of a compacted partition may be an earlier one, with outdated leader epochs.
	m.Files, err = readSmallFiles(dir, broker.PartitionFiles(m.Next))
	if err != nil {
		return nil, err
	}
	return keepdeleted.Describe(keepdeleted.Replica{
		Root: v.root, Dir: dir, Name: p.Name(), Cluster: broker.Cluster(v.readCheckpoint), First: first, Manifest: *m,
	}), nil
}

// tombstoneUntracked writes a tombstone for each upload of a manifest that has neither a marker nor
// a tombstone, because the disk that had them was lost or rolled back.
func tombstoneUntracked(v *Volume, m *storefmt.Manifest) error {
	tombstoned := func(rec marker.Record) bool {
		_, err := v.deletions.Inode(rec)
		return err == nil
	}
	rest := slices.DeleteFunc(slices.Clone(m.Records), tombstoned)
	if len(rest) == 0 {
		return nil
	}
	usage := v.inUse(rest)
	for _, rec := range rest {
		// The tombstone is checked again after the markers, because a marker becomes a tombstone.
		reg, located := m.Registry[rec.Incarnation.String()]
		if !located || reg.Apart || usage.Referenced(rec) || tombstoned(rec) {
			continue
		}
		if usage.Blocked(rec) {
			return errors.New("a partition has a missing or quarantined segment, whose upload may be one of a deleted topic")
		}
		if err := tombstoneRegistered(v, rec, reg); err != nil {
			return err
		}
	}
	return nil
}

// tombstoneRegistered writes a tombstone, and before it the registry entry that locates its objects.
func tombstoneRegistered(v *Volume, rec marker.Record, reg storefmt.Registration) error {
	v.registry.Lock() // the entry has no other user until the tombstone exists
	defer v.registry.Unlock()
	have, exists := v.registry.Get(rec.Incarnation)
	if !exists {
		have = reg
		have.Shift = 0 // nothing is read through this entry, so it needs no later format version
	}
	if !exists || rec.Shared() && have.Shared == "" {
		have.Shared = reg.Shared
		if err := v.registry.Put("keep:registry", rec.Incarnation, have); err != nil {
			return err
		}
	}
	return v.deletions.CopyMarker("keep:tombstone", rec)
}
