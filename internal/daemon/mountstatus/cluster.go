package mountstatus

import (
	"context"
	"errors"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/ownership"
)

// ClusterView is the response to GET /api/cluster.
func (r *Reporter) ClusterView() any { return r.views.View() }

func (r *Reporter) newViewCache() *viewCache {
	store := catalog.Options{Store: r.src.Conn.Unobserved(), Prefix: r.src.Initial.Store.Prefix, SharePrefix: settings.SharePrefix(r.src.Initial)}
	clusterID := func() string { return r.src.Volume.Identity().Cluster }
	return newViewCache(store, r.src.Volume.Owner.Identity().Name, clusterID)
}

// newPublisher returns the publisher of the mount's status summary.
func (r *Reporter) newPublisher() *publisher {
	owner := r.src.Volume.Owner
	return &publisher{
		Store: r.src.Conn.Unobserved(), Prefix: r.src.Initial.Store.Prefix, Volume: owner.Name(), Log: r.src.Log,
		Heartbeat: func() time.Time {
			if owner.Err() != nil {
				return time.Time{}
			}
			return owner.LastHeartbeat()
		},
		StoreFails: func() bool {
			_, err := r.src.Conn.Failing()
			return err != nil
		},
		DiskStalled:  r.src.Disk.Stalled,
		Checkpointed: func() time.Time { return linux.ModTime(r.src.Volume.Disk.Root, bucket.WatermarkFile) },
		Uploads:      func() *summary.Uploads { return SampleUploads(r.src.Volume) },
		Summary: func() *summary.Summary {
			c := r.latest()
			s := summarize(&c.status)
			id := owner.Identity()
			s.VolumeID = id.ID
			s.Epoch = id.Epoch
			s.Cluster = c.identity.Cluster
			s.Directory = c.identity.Directory
			s.StoragePrice = float64(r.src.Settings().Prices.StorageGiBMonth)
			s.Page = pageURL(r.src.Settings().Admin.Listen, r.src.Address(), s.Host)
			s.Brokers = r.src.Kafka.Brokers()
			if r.src.AutoSeeder != nil && len(s.Brokers) > 0 {
				s.AutoSeedSeconds = r.src.AutoSeeder.Timeout().Seconds()
			}
			return s
		},
	}
}

// publishNameConflict publishes the mount's summary under the volume's id for as long as another volume
// has its name, until ctx ends. The view of the cluster would otherwise show only that other volume.
func (r *Reporter) publishNameConflict(ctx context.Context) {
	owner := r.src.Volume.Owner
	id := owner.Identity()
	if id.ID == id.Name {
		return
	}
	p := r.newPublisher()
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
