package catalog

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/layout"
)

// Topic is a Kafka topic of which the store has at least one partition. A topic that was deleted
// and created again is two topics with one name. [Topic.Query] asks for the log of a partition.
type Topic struct {
	Cluster string // the cluster id; empty if no volume with the topic records one
	ID      string // the topic id, as in partition.metadata
	Name    string
	// Partitions are the ascending numbers of the partitions that the store has. The topic may have
	// had more, which only the saved cluster state can tell.
	Partitions []int32
	// Deleted is when the topic was deleted, by a broker's clock. It is zero unless the topic is
	// known to be deleted. KeptUntil is then the time at which the first volume releases its objects.
	Deleted, KeptUntil time.Time
	// Clone is the drill or forked disk whose separate history this is. It is nil for a cluster's own
	// topics, which include attached ones. A clone's topic has the ids of its original.
	Clone *Volume
	// Volumes have or had a replica of one of the partitions. They are sorted by name.
	Volumes []*Volume
}

// PartitionName returns the directory name of one of the topic's partitions, such as "orders-0".
func (t Topic) PartitionName(number int32) string { return t.Name + "-" + strconv.Itoa(int(number)) }

// Query returns the query for the log of one of the topic's partitions. Unless the topic is a
// clone's, that is Query{Name, TopicID, Cluster} without a volume. The caller may set further
// fields.
func (t Topic) Query(number int32) Query {
	return Query{Name: t.PartitionName(number), TopicID: t.ID, Cluster: t.Cluster, Volume: t.Clone}
}

// topicKey identifies a topic. Its name is a part of the key only because the id may be unknown.
type topicKey struct {
	cluster, id, name string
	clone             *Volume
}

// Topics returns every Kafka topic in the store, sorted by cluster and name. Among the topics of
// one name, the one that exists comes first, then the deleted ones from the newest on, and then
// those of clones. The findings name the objects that cannot be read, and may hide further topics.
func (c *Catalog) Topics(ctx context.Context) ([]Topic, []Finding, error) {
	topics := map[topicKey]*Topic{}
	var findings []Finding
	for _, v := range c.Volumes() {
		findings = append(findings, v.Findings...)
		for name, dirs := range v.dirs {
			for _, d := range dirs {
				if !d.current || LayoutOf(name) != layout.Kafka {
					continue
				}
				id, err := c.topicIDOf(ctx, v, d)
				if err != nil {
					return nil, nil, err
				}
				addReplica(topics, v, name, id)
			}
		}
	}
	var all []Topic
	for t := range maps.Values(topics) {
		slices.Sort(t.Partitions)
		t.Partitions = slices.Compact(t.Partitions)
		all = append(all, *t)
	}
	slices.SortFunc(all, func(a, b Topic) int {
		return cmp.Or(cmp.Compare(a.Cluster, b.Cluster), cmp.Compare(a.Name, b.Name), rank(a.Clone == nil, b.Clone == nil), cmp.Compare(a.ID, b.ID))
	})
	return all, findings, nil
}

// topicIDOf returns the topic id of a directory, or "" if the store does not record it.
func (c *Catalog) topicIDOf(ctx context.Context, v *Volume, d *directory) (string, error) {
	if d.topicID != "" {
		return d.topicID, nil
	}
	m, _, err := readManifest[source.Manifest](ctx, c.opt.Store, v.manifests[d.inc])
	if m == nil {
		return "", err
	}
	return topicIn(m.Files), nil
}

// addReplica records that a volume has or had a partition of the topic with the given id.
func addReplica(topics map[topicKey]*Topic, v *Volume, partition, id string) *Topic {
	key := topicKey{cluster: v.Cluster, id: id, name: TopicOf(partition)}
	if v.Clone() {
		key.clone = v
	}
	t := topics[key]
	if t == nil {
		t = &Topic{Cluster: key.cluster, ID: id, Name: key.name, Clone: key.clone}
		topics[key] = t
	}
	number, _ := strconv.ParseInt(partition[len(key.name)+1:], 10, 32) // the layout has checked it
	t.Partitions = append(t.Partitions, int32(number))
	if !slices.Contains(t.Volumes, v) {
		t.Volumes = append(t.Volumes, v)
	}
	return t
}
