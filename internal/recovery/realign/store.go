package realign

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"sync"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/overview"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/replicaseed"
	"github.com/tierfs/tierfs/marker"
)

// A view has the volumes of a cluster. It reads the manifest of each at most once, and keeps only the
// keys of the partitions' manifests. Its methods may be called in parallel.
type view struct {
	Options
	cluster string
	volumes map[string][]overview.Volume // by node id
	keys    sync.Map                     // a func() (map[string]string, error) for each volume's name
}

func (o Options) openView(ctx context.Context, cluster string) (*view, error) {
	report, err := overview.Read(ctx, o.Store, o.Prefix)
	if err != nil {
		return nil, err
	}
	c := report.Cluster(cluster)
	if c == nil {
		return nil, fmt.Errorf("the store has no volume of the cluster %s; check --from and --bootstrap-server", cluster)
	}
	v := &view{Options: o, cluster: cluster, volumes: map[string][]overview.Volume{}}
	for _, one := range c.Volumes {
		if !one.Clone && one.Health != overview.Replaced && one.Health != overview.NoMount {
			v.volumes[one.Node] = append(v.volumes[one.Node], one)
		}
	}
	return v, nil
}

// manifest returns the newest manifest of a broker's replica, or nil.
func (v *view) manifest(ctx context.Context, broker int32, p *partition) (newest *bucket.Manifest, err error) {
	for _, volume := range v.volumes[fmt.Sprint(broker)] {
		read := func() (map[string]string, error) { return bucket.ManifestKeys(ctx, v.Store, v.Prefix, volume.Name) }
		once, _ := v.keys.LoadOrStore(volume.Name, sync.OnceValues(read))
		keys, err := once.(func() (map[string]string, error))()
		if err != nil {
			return nil, err
		}
		key, listed := keys[p.name()]
		if !listed {
			continue
		}
		switch m, err := bucket.ReadManifest[bucket.Manifest](ctx, v.Store, objstore.Info{Key: key}); {
		case errors.Is(err, objstore.ErrNotFound):
		case err != nil:
			return nil, fmt.Errorf("read %s: %w", key, err)
		case len(m.Records) == 0, kafka.TopicID(m.Files[bucket.TopicFile]) != p.topicID:
		case newest == nil || m.Written.After(newest.Written):
			newest = &m
		}
	}
	return newest, nil
}

// sealedEnd returns the highest offset at which one of the brokers has rolled a segment, according to
// the manifests of their volumes. Mounts up to version 0.6.0 do not record that.
func (v *view) sealedEnd(ctx context.Context, partition, topicID string, brokers ...int32) (end uint64, _ error) {
	for _, broker := range brokers {
		for _, volume := range v.volumes[fmt.Sprint(broker)] {
			key := bucket.VolumeManifestKey(v.Prefix, volume.Name)
			m, err := bucket.ReadManifest[bucket.VolumeManifest](ctx, v.Store, objstore.Info{Key: key})
			if err != nil && !errors.Is(err, objstore.ErrNotFound) {
				return 0, fmt.Errorf("read %s: %w", key, err)
			}

			if log := m.Logs[partition]; kafka.TopicID(log.Files[bucket.TopicFile]) == topicID {
				end = max(end, log.Active)
			}
		}
	}
	return end, nil
}

// misaligned returns the segments of a follower whose offsets the leader has in other segments. newest
// is set if they include the last one that can be compared.
func misaligned(leader, follower *bucket.Manifest) (segments []marker.Marker, newest bool) {
	kept := map[[2]uint64]bool{}
	for _, rec := range leader.Records {
		kept[[2]uint64{rec.Start, rec.End}] = true
	}
	for _, rec := range follower.Records {
		if max(rec.Start, leader.Records[0].Start) >= min(rec.End+1, leader.Next) {
			continue
		}
		newest = !kept[[2]uint64{rec.Start, rec.End}]
		if newest {
			segments = append(segments, rec)
		}
	}
	return segments, newest
}

func (v *view) openCatalog(ctx context.Context, partitions ...string) (*catalog.Catalog, error) {
	o := v.Options.Options
	o.Scope = catalog.OfPartitions(partitions...)
	return catalog.OpenReplicas(ctx, o)
}

// seedableLog returns the log that a mount would give a new replica, or a [refusal]. Only segments that
// have passed verification are shared, and the catalog lists the objects of each.
func (v *view) seedableLog(ctx context.Context, c *catalog.Catalog, p *partition) (*catalog.Log, error) {
	m, err := v.manifest(ctx, p.leader, p)
	if err != nil {
		return nil, err
	}
	q := catalog.SeedQuery{
		Name: p.name(), TopicID: p.topicID, Cluster: v.cluster, Group: bucket.GroupOf(v.cluster), Leader: fmt.Sprint(p.leader),
	}
	if m != nil && m.Registry[m.Incarnation].Shared != "" {
		q.Group = path.Base(bucket.SharedDirOf(m.Registry[m.Incarnation].Shared))
	}
	l, err := c.OpenLog(ctx, q)
	if err != nil {
		return nil, err
	}
	found, err := replicaseed.Evaluate(ctx, l, p.topicID)
	isDamage := func(f catalog.Finding) bool {
		return f.Kind.Severity() == catalog.Repaired || f.Kind.Severity() == catalog.Loss
	}
	damage := slices.IndexFunc(found.Findings, isDamage)
	switch {
	case err != nil:
		return nil, err
	case damage >= 0:
		return nil, refuse("%s; run `tierfs check` on broker %d", found.Findings[damage].Text, p.leader)
	case found.Refused != "":
		return nil, refuse("it cannot be seeded: %s", found.Refused)
	case !l.Seeding.FollowsLeader:
		return nil, refuse("an object of its leader is missing or private; run `tierfs check` on broker %d", p.leader)
	case !l.Kafka().HasSnapshot():
		return nil, refuse("the store has no producer snapshot for the end of its log; try again after its next upload")
	}
	return l.Log, nil
}
