package doctor

import (
	"fmt"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/mount/storeconn"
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
