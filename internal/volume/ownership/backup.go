package ownership

import (
	"context"
	"errors"
	"fmt"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/format/objread"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/format/tail"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/objstore"
)

// protectBackup fails with [ErrNotOwner] if the previous owner of the name has left a backup, unless
// this volume is known to be of the same Kafka cluster. The next owner overwrites the volume manifest
// and the saved cluster state, and an attach of the lost cluster's topics needs both.
func (m *Manager) protectBackup(ctx context.Context, owner storefmt.Owner) error {
	prefix := tail.IndexPrefix(storefmt.JoinKey(m.opt.Location.Prefix, m.name))
	page, err := objstore.NextPage(ctx, m.opt.Store, prefix, "")
	if err != nil {
		return err
	}
	kafka, err := layout.Find(layout.Kafka, 0)
	if err != nil {
		return err
	}
	own := kafka.Cluster(func(name string) ([]byte, error) { return durable.ReadFile(m.opt.Root, name, 4<<10) })
	other := ""
	for _, o := range page.Objects {
		at, ok := tail.ParseIndexKey(o.Key)
		if !ok {
			continue
		}
		if at.ID == tail.IDOf(owner.Volume, own) {
			return nil
		}
		switch x, err := at.ReadIndex(ctx, m.opt.Store, o.Size); {
		case errors.Is(err, objstore.ErrNotFound):
		case objread.IsObjectFault(err), errors.Is(err, tail.ErrNewer):
			other = "an unknown cluster"
		case err != nil:
			return err
		case x.Volume == owner.Volume:
			other = "cluster " + x.Cluster
		}
	}
	if other == "" {
		return nil
	}
	remedy := "mount an empty directory with a different store.volume, or remove the backup with `tierfs gc --from STORE " + m.name + "` if it is no longer needed"
	if own == "" {
		remedy = "for a broker of that cluster, format the log directory first; otherwise " + remedy
	}
	return fmt.Errorf("%w, and did not take ownership: the name %s has the backup of %s, which could then no longer be attached; %s",
		ErrNotOwner, m.name, other, remedy)
}
