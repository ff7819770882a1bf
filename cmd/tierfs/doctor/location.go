package doctor

import (
	"context"
	"fmt"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/preflight"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/ownership"
)

// diagnoseLocation compares the store and the prefix of the settings with those that an unmounted
// volume has recorded. A difference is only a warning, because the operator may be moving the volume.
func diagnoseLocation(c *config.Config, root int) []Diagnosis {
	if c.Store.Backend == "" {
		return nil
	}
	state, err := backing.OpenState(root)
	if err != nil { // the directory is not a volume yet
		return nil
	}
	defer state.Close()
	var epoch backing.Epoch
	err = state.ReadJSON(backing.EpochFile, &epoch)
	configured := backing.Location{URL: storeconn.URL(c), Prefix: c.Store.Prefix}
	if err != nil || epoch.Location == nil || epoch.Location.Accepts(configured) {
		return nil
	}
	return []Diagnosis{{
		Finding: fmt.Sprintf("the volume is at %s, not at %s: with these settings, a mount uploads and evicts nothing", epoch.Location, configured),
		Fix:     "correct the settings; if you are moving the volume, see docs/reference/volumes.md",
		Warning: true,
	}}
}

// diagnoseName finds a store.volume that another volume has. dir may be nil.
func diagnoseName(ctx context.Context, c *config.Config, store *bucket.Bucket, dir *preflight.BackingDir) []Diagnosis {
	if dir == nil {
		return nil
	}
	o := ownership.Options{
		Root: dir.FD, Store: store, Location: backing.Location{Prefix: c.Store.Prefix},
		Name: c.Store.Volume, TakeOwnership: c.Store.TakeOwnership,
	}
	o.Mountpoint = c.Mount.Mountpoint
	if err := ownership.CheckName(ctx, o); err != nil {
		return []Diagnosis{{Finding: "a mount would upload and evict nothing", Fix: human.OneLine(err)}}
	}
	return nil
}

// diagnoseSharePrefix probes the prefix of shared objects, if it differs from the volume's.
func diagnoseSharePrefix(ctx context.Context, c *config.Config, store objstore.Store) []Diagnosis {
	prefix := settings.Sharing(c).Prefix
	if prefix == "" || prefix == c.Store.Prefix {
		return nil
	}
	if _, err := objstore.Probe(ctx, store, prefix); err != nil {
		return []Diagnosis{{Finding: "store.share_prefix cannot be used: " + human.OneLine(err), Fix: storeFix(err, seeFeatures)}}
	}
	return nil
}
