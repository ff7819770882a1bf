package realign

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/marker"
)

const (
	// readers is the number of partitions that are examined at a time.
	readers = 64
	// catalogPartitions limits the partitions of one catalog, and so its memory.
	catalogPartitions = 10_000
	// minMisaligned is how many segments make it worth replacing a replica whose boundaries have met the
	// leader's again.
	minMisaligned = 3
)

// Options select the partitions. No callback may be nil.
type Options struct {
	catalog.Options
	Kafka  Cluster
	Topics config.TopicFilter
	// Progress is called, one call at a time, with the number of partitions examined.
	Progress func(done, total int64)
	// Step is called, possibly in parallel, with a description of each step of [Run].
	Step func(text string)
}

// Report is the output of `tierfs realign --json`.
type Report struct {
	Cluster string `json:"cluster"`
	// Unfinished has the partitions of all topics that may have other replicas than they had.
	Unfinished []bucket.RealignIntent `json:"unfinished,omitempty"`
	Partitions []*Diverged            `json:"partitions"` // the most wasteful first
	// Uncompared names the partitions of which only some replicas have a manifest.
	Uncompared []string `json:"uncompared,omitempty"`
}

// Diverged is a partition with followers whose boundaries differ from the leader's.
type Diverged struct {
	bucket.RealignIntent
	WastedBytes int64 `json:"wasted_bytes"`
	// WastedMonth is the monthly cost at the leader's prices, or 0 if its mount has none.
	WastedMonth float64 `json:"wasted_month"`
	Currency    string  `json:"currency,omitempty"`
	Segments    int     `json:"segments"` // of the leader
	// LeftOut says why the partition is not touched, and what to change.
	LeftOut string `json:"left_out,omitempty"`
	// LeaderDiffers is set if more replicas agree with a follower than with the leader. It says how to
	// move the leadership, after which fewer replicas are replaced.
	LeaderDiffers string `json:"leader_differs,omitempty"`
	Realigned     bool   `json:"realigned"`
}

// Preview returns what [Run] would do, and changes nothing.
func Preview(ctx context.Context, o Options) (*Report, error) {
	m, err := o.Kafka.describe(ctx, anyBroker, "")
	if err != nil {
		return nil, err
	}
	v, err := o.openView(ctx, m.cluster)
	if err != nil {
		return nil, err
	}
	intents, err := o.journal(m.cluster).Intents(ctx)
	if err != nil {
		return nil, err
	}
	r := &Report{Cluster: m.cluster, Unfinished: intents, Partitions: []*Diverged{}}
	topics := map[string]bool{}
	var selected []*partition
	for _, p := range m.partitions {
		topics[p.topic] = true
		unfinished := slices.ContainsFunc(r.Unfinished, func(in bucket.RealignIntent) bool {
			return in.Name() == p.name()
		})
		if o.Topics.Match(p.topic) && len(p.replicas) > 1 && !unfinished {
			selected = append(selected, p)
		}
	}
	if unmatched := o.Topics.Unmatched(slices.Collect(maps.Keys(topics))); len(unmatched) > 0 {
		return nil, fmt.Errorf("no topic of the cluster matches %s", unmatched)
	}
	if err := v.plan(ctx, r, selected, m); err != nil {
		return nil, err
	}
	return r, nil
}

func (o Options) journal(cluster string) bucket.RealignJournal {
	return bucket.RealignJournal{Store: o.Store, Prefix: o.Prefix, Cluster: cluster}
}

// plan adds the diverged partitions to a report. Only those need the catalog and the brokers.
func (v *view) plan(ctx context.Context, r *Report, selected []*partition, m *metadata) error {
	var mu sync.Mutex // guards r and done
	var done int64
	err := each(ctx, selected, func(ctx context.Context, p *partition) error {
		d, complete, err := v.compare(ctx, p)
		mu.Lock()
		defer mu.Unlock()
		if !complete {
			r.Uncompared = append(r.Uncompared, p.name())
		}
		if d != nil {
			r.Partitions = append(r.Partitions, d)
		} else {
			done++
		}
		v.Progress(done, int64(len(selected)))
		return err
	})
	if err != nil {
		return err
	}
	slices.Sort(r.Uncompared)
	slices.SortFunc(r.Partitions, func(a, b *Diverged) int {
		return cmp.Or(cmp.Compare(b.WastedBytes, a.WastedBytes), cmp.Compare(a.Name(), b.Name()))
	})
	for some := range slices.Chunk(r.Partitions, catalogPartitions) {
		var names []string
		for _, d := range some {
			names = append(names, d.Name())
		}
		c, err := v.openCatalog(ctx, names...)
		if err != nil {
			return err
		}
		err = each(ctx, some, func(ctx context.Context, d *Diverged) error {
			err := v.decide(ctx, c, m.partitions[d.Name()], d)
			mu.Lock()
			defer mu.Unlock()
			done++
			v.Progress(done, int64(len(selected)))
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// compare returns nil unless a partition has diverged. complete is false if only some of its replicas
// have a manifest.
func (v *view) compare(ctx context.Context, p *partition) (d *Diverged, complete bool, err error) {
	leader, err := v.manifest(ctx, p.leader, p)
	if err != nil || (leader != nil && leader.Compacted) { // the replicas of a compacted log always differ
		return nil, true, err
	}
	d = &Diverged{RealignIntent: bucket.RealignIntent{
		Topic: p.topic, TopicID: p.topicID, Partition: p.number, Replicas: p.replicas, Leader: p.leader,
	}}
	wasted := map[marker.UploadID]int64{}
	var replaced []*bucket.Manifest
	complete = true
	for _, broker := range without(p.replicas, p.leader) {
		follower, err := v.manifest(ctx, broker, p)
		if err != nil {
			return nil, false, err
		}
		if leader == nil || follower == nil {
			complete = complete && leader == follower
			continue
		}
		segments := divergedSegments(leader, follower)
		if len(segments) == 0 {
			continue
		}
		d.Replace = append(d.Replace, broker)
		replaced = append(replaced, follower)
		for _, rec := range segments {
			wasted[rec.UploadID] = remote.StoredSize(rec)
		}
		if !slices.ContainsFunc(segments, marker.Marker.Shared) {
			d.LeftOut = fmt.Sprintf("broker %d does not share its objects; set store.share there", broker)
		}
	}
	if len(d.Replace) == 0 {
		return nil, complete, nil
	}
	d.Segments = len(leader.Records)
	if !p.moving() {
		d.LeaderDiffers = adviseLeader(d, replaced)
	}
	for _, size := range wasted {
		d.WastedBytes += size
	}
	if s := v.volumes[fmt.Sprint(p.leader)][0].Summary; s != nil && s.Cost != nil {
		d.WastedMonth = s.StoragePrice * float64(d.WastedBytes) / (1 << 30)
		d.Currency = s.Cost.Currency
	}
	return d, complete, nil
}

// divergedSegments returns the misaligned segments of a follower, if they make it worth replacing.
func divergedSegments(leader, follower *bucket.Manifest) []marker.Marker {
	segments, newest := misaligned(leader, follower)
	if !newest && len(segments) < minMisaligned {
		return nil
	}
	return segments
}

// decide chooses the spare broker of a partition, or leaves the partition out.
func (v *view) decide(ctx context.Context, c *catalog.Catalog, p *partition, d *Diverged) (err error) {
	err = checkStable(p)
	if err == nil {
		d.Spare, err = v.chooseSpare(ctx, p, d)
	}
	if err == nil {
		_, err = v.check(ctx, c, p, d)
	}
	if why, refused := errors.AsType[refusal](err); refused {
		d.LeftOut = string(why)
		d.Spare = nil
		return nil
	}
	return err
}

func each[T any](ctx context.Context, items []T, do func(context.Context, T) error) error {
	g, running := errgroup.WithContext(ctx)
	g.SetLimit(readers)
	for _, item := range items {
		if running.Err() == nil {
			g.Go(func() error { return do(running, item) })
		}
	}
	return cmp.Or(g.Wait(), ctx.Err())
}
