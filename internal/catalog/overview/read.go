package overview

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/objstore"
)

// parallel is the number of concurrent requests.
const parallel = 32

// Read describes the volumes under a prefix. It sends one LIST, two HEADs and three GETs for a volume
// that has a summary, however many objects the volume has. It also lists the recovery points of each cluster.
func Read(ctx context.Context, store *bucket.Bucket, prefix string) (*Report, error) {
	summaries, err := summary.List(ctx, store, prefix)
	if err != nil {
		return nil, err
	}
	r := reader{store, prefix, summaries}
	names, err := r.names(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the volumes: %w", err)
	}
	realigning := slices.Contains(names, bucket.RealignDir)
	names = slices.DeleteFunc(names, func(name string) bool { return !bucket.ValidName(name) })
	volumes := make([]*Volume, len(names))
	err = each(ctx, len(names), func(ctx context.Context, i int) (err error) {
		volumes[i], err = r.volume(ctx, names[i])
		if err != nil {
			return fmt.Errorf("volume %s: %w", names[i], err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if err := r.addLastPoints(ctx, volumes); err != nil {
		return nil, err
	}
	report := newReport(slices.DeleteFunc(volumes, func(v *Volume) bool { return v == nil }))
	if realigning {
		for i := range report.Clusters {
			r.addRealignments(ctx, &report.Clusters[i])
		}
	}
	return report, nil
}

type reader struct {
	store     *bucket.Bucket
	prefix    string
	summaries map[string]objstore.Info
}

// names returns the possible names of volumes, and those of the other key directories.
func (r reader) names(ctx context.Context) ([]string, error) {
	names, err := bucket.PagerBelow(r.store, r.prefix).Directories(ctx)
	names = slices.AppendSeq(names, maps.Keys(r.summaries)) // a mount without its name has only a summary
	slices.Sort(names)
	return slices.Compact(names), err
}

// volume returns nil if the name is not that of a volume.
func (r reader) volume(ctx context.Context, name string) (*Volume, error) {
	info, b, err := objstore.ReadSmall(ctx, r.store, bucket.OwnerKey(r.prefix, name), bucket.MaxOwnerSize)
	if errors.Is(err, objstore.ErrNotFound) {
		return r.withoutName(ctx, name)
	}
	if err != nil && !objstore.IsObjectFault(err) {
		return nil, err
	}
	owner, err := bucket.ParseOwner(b)
	if err != nil || owner.Volume == "" {
		if r.summaries[name].Key == "" { // a foreign file
			return nil, nil
		}
		return &Volume{Name: name, unusable: fmt.Errorf("%s is not a valid owner object", info.Key)}, nil
	}
	v := &Volume{Name: name, Clone: owner.CloneOf != "", claimed: info.Modified, heartbeats: owner.WritesHeartbeats}
	v.identify(kafka.ParseDescription(owner.Broker))
	if err := r.addHeartbeat(ctx, v, owner); err != nil {
		return nil, err
	}
	if err := r.addSummary(ctx, v, owner); err != nil {
		return nil, err
	}

	// The directory may have been formatted after the claim, or emptied before it. A summary with
	// logs and without an id is not Kafka's.
	mayBeKafka := v.Summary == nil || v.Summary.Remote+v.Summary.LocalLogSize() == 0
	if v.cluster == "" && mayBeKafka {
		return v, r.addManifest(ctx, v, owner)
	}
	return v, nil
}

// withoutName returns the volume with this id if its mount reports that another volume has its name,
// and otherwise nil. Any other summary without an owner object is left over from a removed volume.
func (r reader) withoutName(ctx context.Context, id string) (*Volume, error) {
	listed, ok := r.summaries[id]
	if !ok || time.Since(listed.Modified) > bucket.HeartbeatTimeout {
		return nil, nil
	}
	s, err := summary.Read(ctx, r.store, listed)
	switch {
	case errors.Is(err, objstore.ErrNotFound), summary.IsUnusable(err):
		return nil, nil
	case err != nil:
		return nil, err
	case !bucket.ValidName(s.WantsName):
		return nil, nil
	}
	v := &Volume{Name: s.WantsName}
	v.setSummary(s, listed.Modified)
	return v, nil
}

// identify takes the ids from the entries of meta.properties.
func (v *Volume) identify(about map[string]string) {
	v.cluster = cmp.Or(about["cluster.id"], v.cluster)
	v.directory = cmp.Or(about["directory.id"], v.directory)
	v.Node = cmp.Or(kafka.NodeOf(about), v.Node)
}

func (r reader) addHeartbeat(ctx context.Context, v *Volume, owner bucket.Owner) error {
	info, b, err := objstore.ReadSmall(ctx, r.store,
		bucket.HeartbeatKey(r.prefix, v.Name, owner.Epoch), bucket.MaxOwnerSize)
	if err != nil && !objstore.IsObjectFault(err) {
		return err
	}
	var heartbeat bucket.Heartbeat
	v.unmounted = json.Unmarshal(b, &heartbeat) == nil && heartbeat.Unmounted
	v.Heartbeat = info.Modified
	return nil
}

// addSummary ignores the summary of an earlier mount, and one that its mount has failed to renew.
func (r reader) addSummary(ctx context.Context, v *Volume, owner bucket.Owner) error {
	listed, ok := r.summaries[v.Name]
	if !ok || v.Heartbeat.Sub(listed.Modified) > bucket.HeartbeatTimeout {
		return nil
	}
	s, err := summary.Read(ctx, r.store, listed)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
	case summary.IsUnusable(err):
		v.unusable = err
	case err != nil:
		return err
	case s.VolumeID == owner.Volume && s.Epoch == owner.Epoch:
		v.setSummary(s, listed.Modified)
	}
	return nil
}

func (v *Volume) setSummary(s *summary.Summary, published time.Time) {
	v.Summary = s
	v.Published = published
	v.Host = s.Host
	v.cluster = cmp.Or(s.Cluster, v.cluster)
	v.directory = cmp.Or(s.Directory, v.directory)
	v.Node = cmp.Or(s.Node, v.Node)
}

func (r reader) addManifest(ctx context.Context, v *Volume, owner bucket.Owner) error {
	m, err := bucket.ReadManifest[bucket.VolumeManifest](ctx, r.store, objstore.Info{Key: bucket.VolumeManifestKey(r.prefix, v.Name)})
	switch {
	case objstore.IsObjectFault(err), errors.Is(err, bucket.ErrNewerManifest), errors.Is(err, codec.ErrKey):
	case err != nil:
		return err
	case m.Volume == owner.Volume:
		v.identify(kafka.ParseMeta(m.Files[bucket.MetaFile]))
	}
	return nil
}

// each calls do for the numbers below n in parallel, and returns the first error.
func each(ctx context.Context, n int, do func(ctx context.Context, i int) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for i := range n {
		g.Go(func() error { return do(ctx, i) })
	}
	return g.Wait()
}

// newReport groups the volumes by cluster, and evaluates each cluster.
func newReport(volumes []*Volume) *Report {
	r := &Report{Now: time.Now(), Clusters: []Cluster{}}
	byCluster := map[string][]Volume{}
	for _, v := range volumes {
		if v.Heartbeat.After(r.Now) { // this machine's clock is behind
			r.Now = v.Heartbeat
		}
		byCluster[v.cluster] = append(byCluster[v.cluster], *v)
	}
	for _, id := range slices.Sorted(maps.Keys(byCluster)) {
		c := Cluster{ID: id, Volumes: byCluster[id]}
		c.evaluate(r.Now)
		r.Clusters = append(r.Clusters, c)
	}
	return r
}
