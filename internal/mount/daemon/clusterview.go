package daemon

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/archive/catalog"
	"github.com/tierfs/tierfs/internal/broker/kafkaconf"
	"github.com/tierfs/tierfs/internal/format/summary"
	"github.com/tierfs/tierfs/internal/mount/clusterview"
	"github.com/tierfs/tierfs/internal/mount/settings"
	"github.com/tierfs/tierfs/layout"
)

// clusterViewer serves the view of the cluster to the status page.
type clusterViewer struct{ views *clusterview.Cache }

// ClusterView is the response to GET /api/cluster.
func (v *clusterViewer) ClusterView() any { return v.views.View() }

func (d *daemon) newClusterViewer() *clusterViewer {
	store := catalog.Options{Store: d.conn.Unobserved(), Prefix: d.cfg.Store.Prefix, SharePrefix: settings.SharePrefix(d.cfg)}
	return &clusterViewer{clusterview.NewCache(store, d.volume.Identity().Name, func() string { return clusterIDOf(d.dir.FD) })}
}

// clusterIDOf returns the cluster id in a backing directory's meta.properties, or "".
func clusterIDOf(root int) string {
	about := layout.DescribeBroker(func(name string) ([]byte, error) { return durable.ReadFile(root, name, 4<<10) })
	return kafkaconf.Properties(about)["cluster.id"]
}

// newPublisher returns the publisher of the mount's status summary.
func (d *daemon) newPublisher() *clusterview.Publisher {
	owner := d.volume.Parts().Owner
	return &clusterview.Publisher{
		Store: d.conn.Unobserved(), Prefix: d.cfg.Store.Prefix, Volume: owner.Name(), Log: d.log,
		Heartbeat: func() time.Time {
			if owner.Err() != nil {
				return time.Time{}
			}
			return owner.LastHeartbeat()
		},
		StoreFails: func() bool {
			_, err := d.conn.Failing()
			return err != nil
		},
		Summary: func() *summary.Summary {
			status := d.api.Status(false)
			s := clusterview.Summarize(&status)
			id := owner.Identity()
			s.VolumeID = id.ID
			s.Epoch = id.Epoch
			s.Cluster = clusterIDOf(d.dir.FD)
			s.Page = clusterview.PageURL(d.settings.current().Admin.Listen, d.admin.Address(), s.Host)
			s.Brokers = d.kafka.Brokers()
			return s
		},
	}
}

// deleteSummary deletes the summary if the volume is about to be decommissioned. Afterwards, a
// directory store would no longer be recognized as the volume's. Readers ignore a summary that remains.
func (d *daemon) deleteSummary(ctx context.Context) {
	if parts := d.volume.Parts(); parts.Owner.Err() != nil || !parts.MayDecommission(ctx) {
		return
	}
	key := summary.Key(d.cfg.Store.Prefix, d.volume.Identity().Name)
	if err := d.conn.Unobserved().Delete(ctx, key); err != nil {
		d.log.Info("the volume's status summary stays in the store; `tierfs gc` can delete it", "object", key, "err", err)
	}
}
