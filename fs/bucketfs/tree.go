package bucketfs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/catalog"
)

// deletedDir contains a directory for each deleted topic, named by the topic id.
const deletedDir = "deleted"

// fileSystem is the file system, without FUSE.
type fileSystem struct {
	Options
	chunks   *chunkcache.Cache
	problems *problems
	started  time.Time // the modification time of whatever has no record timestamp
	tree     atomic.Pointer[tree]
	removals catalog.RemovalCache
}

// tree has the directories that one catalog leads to. It is immutable once it is built.
type tree struct {
	root       *entry
	partitions map[string]*partition // by path
	// ambiguous is the error of a name that the options leave ambiguous, if there is one.
	ambiguous error
}

// entry is a file or a directory. It is immutable once its tree or listing is built.
type entry struct {
	children  map[string]*entry // nil for a file
	partition *partition        // supplies further children; it may be nil

	id       string // identifies a file's content
	size     int64
	modified time.Time
	open     func(context.Context) (readFunc, error)
	segment  *segmentFile // nil unless the file is a segment with records
}

// readFunc fills p with the bytes of a file at off. The range is inside the file.
type readFunc func(ctx context.Context, p []byte, off int64) error

func newDirectory() *entry { return &entry{children: map[string]*entry{}} }

// directory returns the directory at a valid relative path below e. It creates the missing ones.
func (e *entry) directory(below string) *entry {
	for name := range strings.SplitSeq(below, "/") {
		if name == "." {
			continue
		}
		if child := e.children[name]; child == nil || child.children == nil {
			e.children[name] = newDirectory()
		}
		e = e.children[name]
	}
	return e
}

// find returns the entry at a path, where "." is the root. It returns nil if there is none.
func (b *fileSystem) find(ctx context.Context, at string) (*entry, error) {
	e := b.tree.Load().root
	if at == "." {
		return e, nil
	}
	for name := range strings.SplitSeq(at, "/") {
		child := e.children[name]
		if child == nil && e.partition != nil {
			l, err := e.partition.load(ctx)
			if err == nil {
				child, err = l.find(ctx, name)
			}
			if err != nil {
				return nil, err
			}
		}
		if e = child; e == nil {
			break
		}
	}
	return e, nil
}

// list returns the entries of a directory by name.
func (e *entry) list(ctx context.Context) (map[string]*entry, error) {
	if e.partition == nil {
		return e.children, nil
	}
	l, err := e.partition.load(ctx)
	if err != nil {
		return nil, err
	}
	all, err := l.list(ctx)
	if err == nil {
		maps.Copy(all, e.children)
	}
	return all, err
}

// refresh reads the store's volumes and replaces the tree. The first call also checks that the
// options select something, and that they select it unambiguously.
func (b *fileSystem) refresh(ctx context.Context) error {
	o := b.Catalog
	o.Scope = catalog.OfTopics(b.Topics).KeepingOthers()
	o.Removals = &b.removals
	c, err := catalog.Open(ctx, o)
	if err != nil {
		return err
	}
	if len(c.Volumes()) == 0 {
		return catalog.ErrNoVolumes
	}
	topics, findings, err := c.Topics(ctx)
	if err != nil {
		return err
	}
	t := &tree{root: newDirectory(), partitions: map[string]*partition{}}
	err = b.addTopics(ctx, t, c, topics)
	if err == nil && b.Cluster == "" && len(b.Topics) == 0 {
		err = b.addPathLogs(ctx, t, c)
	}
	if err == nil && b.tree.Load() == nil {
		err = cmp.Or(t.ambiguous, b.checkSelection(t, c, topics))
	}
	if err != nil {
		return err
	}
	for _, f := range findings {
		if f.Kind.Severity() != catalog.Notice { // it may hide a topic
			b.problems.fail(f.String(), errors.New(f.String()))
		} else if t.partitions[f.Partition] == nil {
			b.problems.note(f)
		}
	}
	b.tree.Store(t)
	return nil
}

// checkSelection fails if the options name something that the store does not have.
func (b *fileSystem) checkSelection(t *tree, c *catalog.Catalog, topics []catalog.Topic) error {
	var clusters, names []string
	for _, v := range c.Volumes() {
		clusters = append(clusters, v.Cluster)
	}
	for _, topic := range topics {
		clusters = append(clusters, topic.Cluster)
		names = append(names, topic.Name)
	}
	distinct := slices.Compact(slices.Sorted(slices.Values(clusters)))
	clusters = slices.DeleteFunc(distinct, func(id string) bool { return id == "" })
	switch {
	case b.Cluster != "" && !slices.Contains(clusters, b.Cluster):
		return fmt.Errorf("no cluster has the id %q; the store has %s", b.Cluster, cmp.Or(strings.Join(clusters, ", "), "no cluster id"))
	case len(t.partitions) > 0:
		for _, pattern := range b.Topics.Unmatched(names) {
			b.Log.Warn("no topic matches --topic yet", "pattern", pattern)
		}
	case len(b.Topics) > 0:
		return errors.New("no topic matches --topic; `tierfs topics --from STORE` lists the topics")
	case b.Volume != "":
		return fmt.Errorf("the store has no Iggy volume, generic volume or clone %q with uploads; `tierfs restore --from STORE` lists the volumes", b.Volume)
	default:
		b.Log.Warn("the store has no partitions yet")
	}
	return nil
}

// addTopics adds the partitions of the selected Kafka topics. A topic that is deleted, or that a
// newer topic of its cluster has replaced, goes below deletedDir.
func (b *fileSystem) addTopics(ctx context.Context, t *tree, c *catalog.Catalog, all []catalog.Topic) error {
	topics := slices.DeleteFunc(slices.Clone(all), func(topic catalog.Topic) bool {
		otherCluster := b.Cluster != "" && topic.Cluster != b.Cluster
		return cmp.Or(topic.Clone, &catalog.Volume{}).Name != b.Volume || otherCluster || !b.Topics.Match(topic.Name)
	})
	slices.SortStableFunc(topics, func(x, y catalog.Topic) int { return lastSeen(y).Compare(lastSeen(x)) })
	clusters := map[string][]string{}
	counts := map[string]map[string]int32{}
	for _, topic := range topics {
		if topic.Deleted.IsZero() && !slices.Contains(clusters[topic.Name], topic.Cluster) {
			clusters[topic.Name] = append(clusters[topic.Name], topic.Cluster)
		}
		if counts[topic.Cluster] == nil {
			var err error
			counts[topic.Cluster], err = partitionCounts(ctx, c, topic.Cluster)
			if err != nil {
				return err
			}
		}
	}
	shown := map[[2]string]bool{}
	for _, topic := range topics {
		dir := "."
		name := [2]string{topic.Cluster, topic.Name}
		var ambiguous error
		if !topic.Deleted.IsZero() || shown[name] {
			dir = deletedDir + "/" + topic.ID
		} else {
			shown[name] = true
			if len(clusters[topic.Name]) > 1 {
				ambiguous = fmt.Errorf("the clusters %q all have a topic %s; choose one with --cluster", slices.Sorted(slices.Values(clusters[topic.Name])), topic.Name)
			} else if topic.Concurrent > 0 && slices.ContainsFunc(topics, topic.CompetesWith) {
				ambiguous = fmt.Errorf("%w, and each has a topic %s; read one with `tierfs cat --from STORE --topic-id TOPIC=ID TOPIC`", catalog.ErrClusterIDShared, topic.Name)
			}
			t.ambiguous = cmp.Or(ambiguous, t.ambiguous)
		}
		count := max(topic.Partitions[len(topic.Partitions)-1]+1, counts[topic.Cluster][topic.ID])
		for number := range min(count, catalog.MaxPartitions) {
			if topic.Clone == nil || slices.Contains(topic.Partitions, number) { // a clone has those of one broker
				b.add(t, dir, topic.PartitionName(number), topicLog(c, topic, number, ambiguous))
			}
		}
	}
	return nil
}

// topicLog returns the function that reads the log of a partition, or that fails with ambiguous.
func topicLog(c *catalog.Catalog, topic catalog.Topic, number int32, ambiguous error) logFunc {
	return func(ctx context.Context) (*catalog.Reader, error) {
		if ambiguous != nil {
			return nil, ambiguous
		}
		if _, stored := slices.BinarySearch(topic.Partitions, number); !stored {
			return nil, fmt.Errorf("%s: the store has no offsets of this partition", topic.PartitionName(number))
		}
		// The mount shows every stored segment. Offsets that the backup has are not a gap.
		return c.OpenLog(ctx, catalog.ReadQuery{Partition: topic.Partition(number), KeepHoles: true})
	}
}

// lastSeen returns when a volume that has the topic last wrote to the store.
func lastSeen(topic catalog.Topic) (last time.Time) {
	for _, v := range topic.Volumes {
		if v.Seen.After(last) {
			last = v.Seen
		}
	}
	return last
}

// partitionCounts returns the partition counts in a cluster's saved state, by topic id.
func partitionCounts(ctx context.Context, c *catalog.Catalog, cluster string) (map[string]int32, error) {
	counts := map[string]int32{}
	state, _, err := c.ClusterState(ctx, cluster) // Catalog.Topics has returned the findings
	if state != nil {
		for _, topic := range state.Topics {
			counts[topic.ID] = topic.Partitions
		}
	}
	return counts, err
}

// addPathLogs adds the directories of the selected Iggy and generic volumes.
func (b *fileSystem) addPathLogs(ctx context.Context, t *tree, c *catalog.Catalog) error {
	for _, v := range c.Volumes() {
		if v.Name != b.Volume && (b.Volume != "" || v.Clone()) {
			continue
		}
		logs, err := c.PathLogs(ctx, v)
		if err != nil {
			return err
		}
		for _, at := range logs {
			read := func(ctx context.Context) (*catalog.Reader, error) { return c.OpenLogAt(ctx, at) }
			if t.partitions[at.Path] != nil {
				ambiguous := fmt.Errorf("volume %s and another one both have the directory %s; choose one with --volume", v.Name, at.Path)
				t.ambiguous, read = ambiguous, func(context.Context) (*catalog.Reader, error) { return nil, ambiguous }
			}
			b.add(t, ".", cmp.Or(at.Path, "."), read)
		}
	}
	return nil
}

// add adds a partition to a tree that is being built, or replaces the one at its path.
func (b *fileSystem) add(t *tree, dir, name string, read logFunc) {
	at := path.Join(dir, name)
	if !fs.ValidPath(dir) || !fs.ValidPath(name) {
		b.problems.fail(at, fmt.Errorf("a manifest names the invalid path %q", dir+"/"+name))
		return
	}
	p := &partition{fileSystem: b, path: at, read: read, sidecars: new(sync.Map)}
	if before := b.tree.Load(); before != nil && before.partitions[at] != nil {
		p.sidecars = before.partitions[at].sidecars
	}
	t.partitions[at], t.root.directory(at).partition = p, p
}
