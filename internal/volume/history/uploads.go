package history

import (
	"context"
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/deletion"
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
