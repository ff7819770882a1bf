package history

import (
	"context"
	"errors"
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/marker"
)

// EachUpload visits the uploads that the keeper retains, with its lock held. complete is false if a
// manifest on the disk or in the store may name others.
func (k *Keeper) EachUpload(ctx context.Context, visit func(deletion.UploadKey)) (complete bool, err error) {
	volume := k.opt.Volume.Identity().Name
	var stored []name
	stateDir := bucket.JoinKey(k.opt.Prefix, volume, backing.StateDir)
	err = bucket.PagerBelow(k.opt.Store, stateDir).Each(ctx, func(o objstore.Info) {
		if id, ok := bucket.ParseFinalManifestKey(k.opt.Prefix, volume, o.Key); ok {
			stored = append(stored, name{bucket.DeletedDir, id})
		} else if id, ok := bucket.ParseHistoryKey(k.opt.Prefix, volume, o.Key); ok {
			stored = append(stored, name{bucket.HistoryDir, id})
		}
	})
	if err != nil {
		return false, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for key := range k.uploads {
		visit(key)
	}
	adopted := !slices.ContainsFunc(stored, func(id name) bool { return k.entries[id] == nil })
	return adopted && len(k.damaged) == 0 && k.describing == 0, nil
}

// tombstoneUntracked writes a tombstone for each upload of a manifest that has neither a marker nor
// a tombstone, because the disk that had them was lost or rolled back.
func (k *Keeper) tombstoneUntracked(m *bucket.Manifest) error {
	tombstoned := func(rec marker.Marker) bool {
		_, err := k.opt.Queue.Inode(rec)
		return err == nil
	}
	rest := slices.DeleteFunc(slices.Clone(m.Records), tombstoned)
	if len(rest) == 0 {
		return nil
	}
	usage := k.opt.Volume.InUse(rest)
	for _, rec := range rest {
		// The tombstone is checked again after the markers, because a marker becomes a tombstone.
		reg, located := m.Registry[rec.Incarnation.String()]
		if !located || reg.Apart || usage.Referenced(rec) || tombstoned(rec) {
			continue
		}
		if usage.Blocked(rec) {
			return errors.New("a partition has a missing or quarantined segment, whose upload may be one of a deleted topic")
		}
		if err := k.tombstoneRegistered(rec, reg); err != nil {
			return err
		}
	}
	return nil
}

// tombstoneRegistered writes a tombstone, and before it the registry entry that locates its objects.
func (k *Keeper) tombstoneRegistered(rec marker.Marker, reg bucket.Registration) error {
	k.opt.Registry.Lock() // the entry has no other user until the tombstone exists
	defer k.opt.Registry.Unlock()
	have, exists := k.opt.Registry.Get(rec.Incarnation)
	if !exists {
		have = reg
		have.Shift = 0 // nothing is read through this entry, so it needs no later format version
	}
	lacksSharedKey := rec.Shared() && have.Shared == ""
	if !exists || lacksSharedKey {
		have.Shared = reg.Shared
		if err := k.opt.Registry.Put("keep:registry", rec.Incarnation, have); err != nil {
			return err
		}
	}
	return k.opt.Queue.CopyMarker("keep:tombstone", rec)
}
