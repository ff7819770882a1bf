package ownership

import (
	"context"
	"errors"
	"fmt"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/objstore"
)

// protectBackup runs before this volume takes over the name of another volume, the previous owner.
// It fails with [ErrNotOwner] if that could destroy the backup of another Kafka cluster.
//
// For example, cluster A is lost, and an operator sets up cluster B with the same settings in order
// to attach A's topics. If a volume of B took the name "broker-1", it would overwrite the volume
// manifest and the saved cluster state under that name, and the attach needs both. A replacement
// disk within cluster A may take the name, because it continues the same backup.
func (m *Manager) protectBackup(ctx context.Context, previous bucket.Owner) error {
	// A backup is recognized by its tail index. The name has one for each pair of a volume and a
	// cluster that has left a backup there, so one page lists them all.
	prefix := tail.IndexPrefix(bucket.JoinKey(m.opt.Location.Prefix, m.name))
	indexes, err := objstore.NextPage(ctx, m.opt.Store, prefix, "", objstore.ListOptions{})
	if err != nil {
		return err
	}

	ownCluster, err := m.kafkaCluster()
	if err != nil {
		return err
	}
	endangered, err := m.endangeredCluster(ctx, indexes.Objects, previous, ownCluster)
	if err != nil {
		return err
	}
	if endangered == "" {
		return nil
	}

	remedy := "mount an empty directory with a different store.volume, " +
		"or remove the backup with `tierfs gc --from STORE " + m.name + "` if it is no longer needed"
	if ownCluster == "" { // this may be a replacement disk that cannot show its cluster yet
		remedy = "for a broker of that cluster, format the log directory first; otherwise " + remedy
	}
	return fmt.Errorf("%w, and did not take ownership: the name %s has the backup of %s, which could then no longer be attached; %s",
		ErrNotOwner, m.name, endangered, remedy)
}

// endangeredCluster describes the cluster that the previous owner has backed up, if any. It
// returns "" if that owner has left no backup, or one of ownCluster.
func (m *Manager) endangeredCluster(ctx context.Context, indexes []objstore.Info, previous bucket.Owner, ownCluster string) (string, error) {
	endangered := ""
	for _, object := range indexes {
		location, isIndex := tail.ParseIndexKey(object.Key)
		if !isIndex {
			continue
		}

		// The key has a hash of the volume and the cluster, so a match needs no readable index.
		if location.ID == tail.IDOf(previous.Volume, ownCluster) {
			return "", nil
		}

		index, err := location.ReadIndex(ctx, m.opt.Store, object.Size)
		switch {
		case errors.Is(err, objstore.ErrNotFound):
			// The backup was removed since the listing.
		case objstore.IsObjectFault(err), errors.Is(err, tail.ErrNewer):
			// An index that this version cannot read may be the previous owner's.
			endangered = "an unknown cluster"
		case err != nil:
			return "", err
		case index.Volume == previous.Volume:
			// Still earlier owners do not count, because they have lost the name already.
			endangered = "cluster " + index.Cluster
		}
	}
	return endangered, nil
}

// kafkaCluster returns the id of the cluster for which the log directory is formatted, or "".
func (m *Manager) kafkaCluster() (string, error) {
	kafka, err := layout.Find(layout.Kafka, 0)
	if err != nil {
		return "", err
	}

	readFile := func(name string) ([]byte, error) { return durable.ReadFile(m.opt.Root, name, 4<<10) }
	return kafka.Cluster(readFile), nil
}
