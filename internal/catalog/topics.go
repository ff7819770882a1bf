package catalog

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/objstore"
)

// MaxPartitions bounds the partition count of a topic. Readers enumerate all partitions up to the
// highest, whose number may come from a copy such as orders-20260101, or from a damaged object.
const MaxPartitions = 100_000

// Topic is a topic of which the store has at least one partition. A topic that was deleted
// and created again is two topics with one name. [Topic.Partition] identifies the log of a partition.
type Topic struct {
	Cluster string // the cluster id; empty if no volume with the topic records one
	ID      string // the topic id, as in partition.metadata
	Name    string
	// Partitions are the ascending numbers of the partitions that the store has. The topic may have
	// had more, which only the saved cluster state can tell.
	Partitions []int32
	// Deleted is when the topic was deleted, by a broker's clock. It is zero unless the topic is
	// known to be deleted. KeptUntil is then the time at which the first partition is deleted from
	// the store. It is zero if no volume keeps the topic for a period: the store then has only what
	// a dead volume or a stray directory has left. A topic whose replicas an operator has all
	// removed is not deleted, but has a KeptUntil.
	Deleted, KeptUntil time.Time
	// Concurrent tells apart the clusters with one id that have run at the same time. It is 0 for any other.
	Concurrent int
	// Clone is the volume whose separate lineage this is. It is nil for a cluster's own
	// topics, which include attached ones. A clone's topic has the ids of its original.
	Clone *Volume
	// Volumes have or had a replica of one of the partitions. They are sorted by name.
	Volumes []*Volume
	// Iggy is the volume that has the topic, for a result of [Catalog.IggyTopics].
	Iggy *Volume

	paths map[int32]string // of an Iggy topic's partitions
}

// PartitionName returns the directory name of one of the topic's partitions, such as "orders-0".
func (t Topic) PartitionName(number int32) string {
	return cmp.Or(t.paths[number], t.Name+"-"+strconv.Itoa(int(number)))
}

// Partition identifies one of the topic's partitions, for a [ReadQuery] or an [AttachQuery].
func (t Topic) Partition(number int32) Partition {
	if t.Iggy != nil {
		return Partition{Name: t.PartitionName(number), Volume: t.Iggy}
	}
	return Partition{Name: t.PartitionName(number), TopicID: t.ID, Cluster: t.Cluster, Volume: t.Clone}
}

// Topics returns every Kafka topic in the store, sorted by cluster and name. Among the topics of
// one name, the one that exists comes first, then the deleted ones from the newest on, and then
// those of clones. The findings name what cannot be read, and may hide further topics.
func (c *Catalog) Topics(ctx context.Context) ([]Topic, []Finding, error) {
	gathered, findings, err := c.gatherTopics(ctx)
	return storedTopics(gathered), findings, err
}

// storedTopics returns the topics that have a partition, in the order of [Catalog.Topics].
func storedTopics(gathered []*topicEvidence) (all []Topic) {
	for _, t := range gathered {
		if len(t.Partitions) > 0 {
			all = append(all, t.Topic)
		}
	}
	cloneName := func(t Topic) string { return cmp.Or(t.Clone, &Volume{}).Name }
	slices.SortFunc(all, func(a, b Topic) int {
		return cmp.Or(
			cmp.Compare(a.Cluster, b.Cluster),
			cmp.Compare(a.Name, b.Name),
			cmp.Compare(cloneName(a), cloneName(b)),
			rank(a.Deleted.IsZero(), b.Deleted.IsZero()),
			b.Deleted.Compare(a.Deleted),
			cmp.Compare(a.ID, b.ID),
		)
	})
	return all
}

// savedState is a result of [Catalog.ClusterState].
type savedState struct {
	state    *clusterstate.State
	findings []Finding
}

// ClusterState returns the newest saved state of a cluster, or nil if the store has none. The
// findings name the saved states that are unusable. Later calls return the same state.
func (c *Catalog) ClusterState(ctx context.Context, cluster string) (*clusterstate.State, []Finding, error) {
	if cached, ok := c.states.Load(cluster); ok {
		saved := cached.(savedState)
		return saved.state, slices.Clone(saved.findings), nil
	}
	state, findings, err := c.loadState(ctx, cluster)
	if err == nil {
		c.states.Store(cluster, savedState{state, slices.Clone(findings)})
	}
	return state, findings, err
}

func (c *Catalog) loadState(ctx context.Context, cluster string) (*clusterstate.State, []Finding, error) {
	var names []string
	for _, v := range c.Volumes() {
		if !v.Clone() && cmp.Or(c.opt.StateOf, v.Name) == v.Name {
			names = append(names, v.Name)
		}
	}
	state, err := clusterstate.Load(ctx, c.opt.Store, c.opt.Prefix, names, cluster)
	if objstore.IsObjectFault(err) || errors.Is(err, clusterstate.ErrNewer) {
		return nil, []Finding{PartitionFinding(BadObject, "", "no saved cluster state can be used: %v", err)}, nil
	}
	if state == nil {
		return nil, nil, err
	}
	var findings []Finding
	for _, f := range state.Failures {
		if f.Part == clusterstate.PartObject {
			findings = append(findings, PartitionFinding(BadObject, "", "%s", f))
		}
	}
	return state, findings, nil
}

// topicKey identifies a topic.
type topicKey struct {
	cluster, id, name string
	clone             *Volume
}

// topicEvidence is a topic together with everything that tells whether it still exists.
type topicEvidence struct {
	Topic
	listed   bool                 // a volume lists a partition as a replica
	active   time.Time            // until when such a volume may have been running
	strayed  time.Time            // when a volume last listed a partition as a stray
	removals map[int32][]*removal // by partition number
}

// topicSet collects the evidence of all topics.
type topicSet struct {
	topics   map[topicKey]*topicEvidence
	clusters map[string]string // by topic id, for the volumes that record no cluster id
	findings []Finding
}

func newTopicSet() *topicSet {
	return &topicSet{topics: map[topicKey]*topicEvidence{}, clusters: map[string]string{}}
}

// addTopics adds the evidence of one volume.
func (c *Catalog) addTopics(ctx context.Context, s *topicSet, v *Volume) error {
	s.findings = slices.Concat(s.findings, v.Findings, v.removalFindings)
	if err := c.addDirectories(ctx, s, v); err != nil {
		return err
	}
	c.addRemovalsTo(s, v)
	s.addEarlierBackups(v)
	return nil
}

// gatherTopics returns all topics that the store mentions, including those of which it has no
// partition any longer.
func (c *Catalog) gatherTopics(ctx context.Context) ([]*topicEvidence, []Finding, error) {
	s := newTopicSet()
	for _, v := range c.topicVolumes() {
		if err := c.addTopics(ctx, s, v); err != nil {
			return nil, nil, err
		}
	}
	return c.decideTopics(ctx, s)
}

// decideTopics completes the evidence of all volumes with the saved cluster states.
func (c *Catalog) decideTopics(ctx context.Context, s *topicSet) ([]*topicEvidence, []Finding, error) {
	states := map[string]*clusterstate.State{}
	for _, t := range s.topics {
		if _, loaded := states[t.Cluster]; !loaded && t.Clone == nil {
			state, findings, err := c.ClusterState(ctx, t.Cluster)
			if err != nil {
				return nil, nil, err
			}
			if err := c.numberConcurrent(ctx, s, state); err != nil {
				return nil, nil, err
			}
			states[t.Cluster] = state
			s.findings = append(s.findings, findings...)
		}
		if t.Clone == nil {
			t.decideDeleted(states[t.Cluster])
		}
		slices.Sort(t.Partitions)
		slices.SortFunc(t.Volumes, func(a, b *Volume) int { return cmp.Compare(a.Name, b.Name) })
		t.Partitions = slices.Compact(t.Partitions)
		t.Volumes = slices.Compact(t.Volumes)

		plausible, _ := slices.BinarySearch(t.Partitions, MaxPartitions)
		for _, number := range t.Partitions[plausible:] {
			s.findings = append(s.findings, PartitionFinding(LeftOut, t.PartitionName(number),
				"the directory is ignored, because partition numbers must be below %d (if it is a copy, move it out of the log directory)", MaxPartitions))
		}
		t.Partitions = t.Partitions[:plausible]
	}
	slices.SortFunc(s.findings, func(a, b Finding) int { return cmp.Compare(a.String(), b.String()) })
	return slices.Collect(maps.Values(s.topics)), slices.Compact(s.findings), nil
}

// topicVolumes returns the volumes under the prefix and the other members of their clusters. Those
// without a cluster id come last.
func (c *Catalog) topicVolumes() []*Volume {
	own := c.Volumes()
	all := slices.DeleteFunc(slices.Clone(c.volumes), func(v *Volume) bool {
		return v.elsewhere && !slices.ContainsFunc(own, func(o *Volume) bool { return o.Cluster == v.Cluster })
	})
	slices.SortStableFunc(all, func(a, b *Volume) int { return rank(a.Cluster != "", b.Cluster != "") })
	return all
}

// topic returns the evidence of a partition's topic, and the partition's number. clone is nil for
// a cluster's own topic.
func (s *topicSet) topic(clone *Volume, cluster, id, partition string) (*topicEvidence, int32) {
	key := topicKey{cluster: cmp.Or(cluster, s.clusters[id]), id: id, name: TopicOf(partition), clone: clone}
	s.clusters[id] = key.cluster
	if s.topics[key] == nil {
		s.topics[key] = &topicEvidence{Topic: Topic{Cluster: key.cluster, ID: id, Name: key.name, Clone: key.clone}, removals: map[int32][]*removal{}}
	}
	return s.topics[key], NumberOf(partition)
}

// addDirectories adds the Kafka partitions that a volume has.
func (c *Catalog) addDirectories(ctx context.Context, s *topicSet, v *Volume) error {
	var clone *Volume
	if v.Clone() {
		clone = v
	}
	for name, dirs := range v.dirs {
		for _, d := range dirs {
			if !d.current || LayoutOf(name) != layout.Kafka {
				continue
			}
			id, err := c.topicIDOf(ctx, v, d)
			if err != nil {
				return err
			}
			if id == "" {
				if !d.inc.IsZero() {
					s.findings = append(s.findings, PartitionFinding(LeftOut, name, "the directory on volume %s is not listed, because the store records no topic id for it", v.Name))
				}
				continue
			}
			t, number := s.topic(clone, v.Cluster, id, name)
			t.Partitions = append(t.Partitions, number)
			t.Volumes = append(t.Volumes, v)
			if d.stray {
				t.strayed = latest(t.strayed, d.at.date())
			} else {
				t.listed, t.active = true, latest(t.active, v.activeUntil())
			}
		}
	}
	return nil
}

// addRemovalsTo adds the replicas that a volume's broker has removed.
func (c *Catalog) addRemovalsTo(s *topicSet, v *Volume) {
	if v.Clone() {
		return
	}
	for name, removals := range v.removals {
		for _, r := range removals {
			if r.moved {
				continue
			}
			t, number := s.topic(nil, cmp.Or(r.cluster, v.Cluster), r.topicID, name)
			t.removals[number] = append(t.removals[number], r)
			if c.keeps(r) {
				t.Partitions = append(t.Partitions, number)
				t.Volumes = append(t.Volumes, v)
			}
		}
	}
}

// addEarlierBackups adds the partitions in the tail indexes that earlier volumes of the name have
// left. The current volume has overwritten the manifests that listed them.
func (s *topicSet) addEarlierBackups(v *Volume) {
	for _, b := range v.backups {
		view := b.view.Load()
		for _, p := range view.Partitions {
			if !b.earlier || view.Clone || !p.Removed.IsZero() || p.TopicID == "" {
				continue
			}
			if name, _, _ := partitionName(p.Name); name != p.Name || LayoutOf(name) != layout.Kafka {
				continue
			}
			t, number := s.topic(nil, view.Cluster, p.TopicID, p.Name)
			t.Partitions = append(t.Partitions, number)
			t.Volumes = append(t.Volumes, v)
			t.listed, t.active = true, latest(t.active, view.at.date().Add(bucket.HeartbeatTimeout))
		}
	}
}

// topicIDOf returns the topic id of a directory, or "" if the store does not record it.
func (c *Catalog) topicIDOf(ctx context.Context, v *Volume, d *directory) (string, error) {
	if d.topicID != "" {
		return d.topicID, nil
	}
	m, _, err := readManifest[bucket.Manifest](ctx, c.opt.Store, v.manifests[d.inc])
	if m == nil {
		return "", err
	}
	return topicIn(m.Files), nil
}

// decideDeleted sets Deleted and KeptUntil. state may be nil.
//
// The saved cluster state decides if it is recent enough. Otherwise the topic is deleted if a broker
// has removed or set aside a replica, and no volume that may have run at that time still has one. In
// doubt a replica has only moved.
func (t *topicEvidence) decideDeleted(state *clusterstate.State) {
	var removed, until time.Time
	for _, removals := range t.removals {
		var kept time.Time
		for _, r := range removals {
			kept = latest(kept, r.until)
			if !r.manual {
				removed = latest(removed, r.at)
			}
		}
		if until.IsZero() || kept.Before(until) {
			until = kept
		}
	}
	if removed.IsZero() && !t.listed {
		removed = t.strayed
	}
	outlived := t.active.After(removed)
	switch saved := state.Topic(t.ID); {
	case saved != nil && !saved.Deleted.IsZero():
		t.Deleted = saved.Deleted
		if len(t.removals) > 0 && !removed.IsZero() && removed.Before(t.Deleted) && !outlived {
			t.Deleted = removed // the state noticed it later
		}
	case removed.IsZero() && !t.listed: // an operator has removed all replicas
	case removed.IsZero(), outlived, saved != nil && state.Captured.Sub(removed) > bucket.ManifestLag:
		return
	default:
		t.Deleted = removed
	}
	t.KeptUntil = until
}

// activeUntil returns the last time at which the volume's mount may have been running.
func (v *Volume) activeUntil() time.Time {
	if v.Unmounted {
		return v.Seen
	}
	return v.Seen.Add(bucket.HeartbeatTimeout)
}

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
