package daemon

import (
	"context"
	"errors"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/daemon/clusterview"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/volume/ownership"
)

// clusterViewer serves the view of the cluster to the status page.
type clusterViewer struct{ views *clusterview.Cache }

// ClusterView is the response to GET /api/cluster.
func (v *clusterViewer) ClusterView() any { return v.views.View() }

func (d *daemon) newClusterViewer() *clusterViewer {
	store := catalog.Options{Store: d.conn.Unobserved(), Prefix: d.cfg.Store.Prefix, SharePrefix: settings.SharePrefix(d.cfg)}
	clusterID := func() string { return d.volume.Identity().Cluster }
	return &clusterViewer{clusterview.NewCache(store, d.volume.Owner.Identity().Name, clusterID)}
}

// newPublisher returns the publisher of the mount's status summary.
func (d *daemon) newPublisher() *clusterview.Publisher {
	owner := d.volume.Owner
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
		DiskStalled: d.disk.Stalled,
		Uploads:     func() *summary.Uploads { return clusterview.SampleUploads(d.volume) },
		Summary: func() *summary.Summary {
			c := d.api.latest()
			s := clusterview.Summarize(&c.status)
			id := owner.Identity()
			s.VolumeID = id.ID
			s.Epoch = id.Epoch
			s.Cluster = c.identity.Cluster
			s.Directory = c.identity.Directory
			s.StoragePrice = float64(d.settings.current().Prices.StorageGiBMonth)
			s.Page = clusterview.PageURL(d.settings.current().Admin.Listen, d.admin.Address(), s.Host)
			s.Brokers = d.kafka.Brokers()
			if d.autoSeeder != nil && len(s.Brokers) > 0 {
				s.AutoSeedSeconds = d.autoSeeder.Timeout().Seconds()
			}
			return s
		},
	}
}

// publishNameConflict publishes the mount's summary under the volume's id for as long as another volume
// has its name, until ctx ends. The view of the cluster would otherwise show only that other volume.
func (d *daemon) publishNameConflict(ctx context.Context) {
	owner := d.volume.Owner
	id := owner.Identity()
	if id.ID == id.Name {
		return
	}
	p := d.newPublisher()
	p.Volume = id.ID
	p.Transient = true
	p.Heartbeat = func() time.Time {
		if !errors.Is(owner.Err(), backing.ErrNameTaken) {
			return time.Time{}
		}
		return time.Now().Truncate(ownership.HeartbeatInterval)
	}
	summarize := p.Summary
	p.Summary = func() *summary.Summary {
		replaces := errors.Is(owner.Err(), backing.ErrDiskReplaced) // first, so that the problem's text is no older
		s := summarize()
		s.WantsName = id.Name
		s.Replaces = replaces
		return s
	}
	p.Run(ctx)
}

// deleteSummary deletes the summary of a volume that is about to be decommissioned. Afterwards, a
// directory store would no longer be recognized as the volume's. Readers ignore a summary that remains.
func (d *daemon) deleteSummary(ctx context.Context) {
	if d.volume.Owner.Err() != nil {
		return
	}
	name := d.volume.Owner.Identity().Name
	key := summary.Key(d.cfg.Store.Prefix, name)
	if err := d.conn.Unobserved().Delete(ctx, key); err != nil {
		d.log.Info("the volume's status summary stays in the store; `tierfs gc --from STORE "+name+" --yes` can delete it",
			"object", key, "err", err)
	}
}
