// Package drill finds out whether the topics in a store could be attached, for `tierfs check --from`.
// It needs no cluster, and only reads the store.
//
// The verdict is that of [attach.Generate] for an empty target cluster. While attach plans a
// partition, the drill also reads the objects that the target's mounts would need. Unlike attach, it asks for
// the records up to now.
package drill

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/attach"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// Options say what to check.
type Options struct {
	Source attach.Store
	// Cluster is the id of the only cluster to check, or "".
	Cluster string
	Topics  config.TopicFilter
	// Deep verifies every byte, instead of only that each object can be read and decrypted.
	Deep bool
	// Progress is called, one call at a time, with the partitions of the current cluster and the bytes
	// of the segments that were checked. It may be nil.
	Progress func(done, total, bytes int64)
}

// Run checks the selected topics of all clusters in the store. The report also has any error.
func Run(ctx context.Context, o Options) *Report {
	r := NewReport(o.Source.URL, o.Deep)
	// This listing comes first, because gc deletes its notice after the manifests that the catalog reads.
	removals, err := listRemovals(ctx, o.Source)
	if err != nil {
		return r.Fail(fmt.Errorf("%s: %w", o.Source.URL, err))
	}
	scope := catalog.OfTopics(o.Topics).KeepingOthers()
	c, err := catalog.Open(ctx, catalog.Options{Store: o.Source.Store, Prefix: o.Source.Prefix, SharePrefix: o.Source.SharePrefix, Scope: scope})
	if err != nil {
		return r.Fail(fmt.Errorf("%s: %w", o.Source.URL, err))
	}
	if len(c.Volumes()) == 0 {
		return r.Fail(catalog.NoVolumesError(o.Source.URL, o.Source.Prefix))
	}
	for _, v := range c.Volumes() {
		if v.Layout == layout.Iggy || v.Layout == layout.Generic {
			r.NotChecked = append(r.NotChecked, fmt.Sprintf("the volume %s, which is not Kafka's", v.Name))
		}
	}
	topics, findings, err := c.Topics(ctx)
	if err != nil {
		return r.Fail(fmt.Errorf("%s: %w", o.Source.URL, err))
	}
	for _, f := range findings {
		if f.Kind == catalog.LeftOut && f.Partition != "" && o.Topics.Match(catalog.TopicOf(f.Partition)) {
			r.NotChecked = append(r.NotChecked, f.String())
		}
	}
	selected, err := attach.Selection{Topics: o.Topics}.ByCluster(ctx, c, topics, findings)
	if err != nil {
		r.Fail(fmt.Errorf("%s: %w", o.Source.URL, err))
	}
	if o.Cluster != "" && selected[o.Cluster] == nil {
		return r.Fail(fmt.Errorf("%s has no selected topic of --cluster %s; `tierfs topics --from STORE` lists the clusters", o.Source.URL, o.Cluster))
	}
	for _, id := range slices.Sorted(maps.Keys(selected)) {
		if o.Cluster != "" && id != o.Cluster {
			continue
		}
		if isBeingDeleted(c, id, removals[bucket.ClusterRemovalKey(o.Source.Prefix, id)]) {
			r.NotChecked = append(r.NotChecked, fmt.Sprintf("the cluster %s, which gc has begun to delete", id))
			continue
		}
		others, err := c.ChooseConcurrent(ctx, id, nil, o.Topics.Match)
		if err != nil {
			r.Fail(fmt.Errorf("%s: %w", o.Source.URL, err))
			continue
		}
		outdated := checkRecent(ctx, c, r, id, slices.DeleteFunc(slices.Clone(topics), func(t catalog.Topic) bool { return others[t.ID] }))
		cluster := checkCluster(ctx, newVerifier(ctx, o, c, id), id, selected[id])
		if outdated != "" {
			cluster.Incomplete = slices.Insert(cluster.Incomplete, 0, outdated)
		}
		r.Clusters = append(r.Clusters, cluster)
		for _, name := range slices.Compact(slices.Sorted(slices.Values(cluster.superseded))) {
			r.NotChecked = append(r.NotChecked, fmt.Sprintf("the topic %s of an earlier cluster with the id %s", name, id))
		}
	}
	if len(r.Clusters) == 0 {
		r.Fail(fmt.Errorf("%s: all selected topics are of clusters that `tierfs gc --cluster` has begun to delete", o.Source.URL))
	}
	r.conclude()
	return r
}

// checkRecent says why the store is not known to have a cluster's recent records, or returns "". It adds to the
// report what it cannot check.
func checkRecent(ctx context.Context, c *catalog.Catalog, r *Report, cluster string, topics []catalog.Topic) string {
	now := time.Now()
	stored, err := c.Completeness(ctx, cluster, time.Time{})
	if err != nil {
		return human.OneLine(err)
	}

	unchecked := fmt.Sprintf("whether the store has all that cluster %s has committed, because it has no recovery point that is old enough", cluster)
	if stored.Due != nil {
		unchecked = fmt.Sprintf("what cluster %s has committed since %s", cluster, stored.Due.Ended.UTC().Format(time.RFC3339))
	}
	r.NotChecked = append(r.NotChecked, unchecked)

	ofOthers := func(t catalog.Topic) bool { return t.Cluster != cluster || t.Clone != nil }
	if stored.Newest == nil || stored.Lag(ctx, stored.Newest, now, slices.DeleteFunc(slices.Clone(topics), ofOthers)) == 0 {
		return ""
	}
	return fmt.Sprintf("the last recovery point is from %s, so the store is not known to have later records; `tierfs status` on the brokers says why",
		human.Time(stored.Newest.Ended))
}

// listRemovals returns when gc began to delete each cluster, by its [bucket.ClusterRemovalKey].
func listRemovals(ctx context.Context, s attach.Store) (map[string]time.Time, error) {
	began := map[string]time.Time{}
	err := bucket.PagerOf(s.Store, bucket.ClusterRemovalPrefix(s.Prefix)).Each(ctx, func(o objstore.Info) { began[o.Key] = o.Modified })
	if errors.Is(err, objstore.ErrAuth) { // the drill then skips no cluster
		return nil, nil
	}
	return began, err
}

// isBeingDeleted reports whether gc has begun to delete a cluster, and no mount has revived it since.
// began is zero if gc has not.
func isBeingDeleted(c *catalog.Catalog, cluster string, began time.Time) bool {
	revived := func(v *catalog.Volume) bool { return v.Cluster == cluster && !v.Clone() && v.Seen.After(began) }
	return !began.IsZero() && !slices.ContainsFunc(c.Volumes(), revived)
}

// maxRounds limits how often a failing topic is planned.
const maxRounds = 4

// checkCluster plans the attach of a cluster's topics, whose names are given.
//
// A running cluster deletes segments and replaces tails, so an old view of the store can show losses
// that never existed. The topics that fail are therefore planned again, each time from a new view,
// until two rounds agree.
func checkCluster(ctx context.Context, v *verifier, id string, names []string) Cluster {
	o := v.Options
	unmatched := o.Topics.Unmatched(names) // attach refuses a pattern for another cluster's topics
	patterns := slices.DeleteFunc(slices.Clone(o.Topics), func(pattern string) bool {
		return slices.Contains(unmatched, pattern)
	})
	// The first segment of a running topic is often past its retention, without any loss.
	options := attach.Options{
		Source: o.Source, Selection: attach.Selection{Cluster: id, Topics: patterns}, AcceptRetention: true, ReplicationFactor: 1,
	}
	target := attach.Target{Kafka: emptyCluster{}, Resolve: v.resolve, Progress: v.showPartitions}

	c := Cluster{ID: id}
	for _, name := range names {
		c.Topics = append(c.Topics, Topic{Name: name, Result: NotChecked})
	}
	passed := map[string]string{}
	var failed []attach.Problem
	for range maxRounds {
		proposal, err := attach.GenerateRest(ctx, target, options, passed)
		if err != nil {
			c.Error = human.OneLine(err)
			break
		}
		c.add(proposal, v.newest)
		for _, t := range proposal.Plan.Topics {
			passed[t.Name] = id
		}
		if len(proposal.LeftOut) == 0 || slices.Equal(proposal.LeftOut, failed) {
			break
		}
		failed = proposal.LeftOut
	}
	return c
}

// emptyCluster is a target that has no topics and accepts every plan. It has only the methods that
// planning uses.
type emptyCluster struct{ attach.Kafka }

func (emptyCluster) Describe(context.Context, []string) (*attach.Cluster, error) {
	return &attach.Cluster{ID: "drill", Brokers: []attach.Broker{{Node: 1}}}, nil
}

func (emptyCluster) BrokerConfigs(context.Context, int32) (map[string]string, error) { return nil, nil }

func (emptyCluster) CreateTopics(context.Context, []*attachplan.Topic, bool) (attach.Creation, error) {
	return attach.Creation{}, nil
}

func (emptyCluster) LogDirs(context.Context, int32) (kafkaclient.LogDirs, error) {
	return kafkaclient.LogDirs{{}}, nil
}

func (emptyCluster) ACLs(context.Context) ([]attachplan.ACL, error) { return nil, nil }
