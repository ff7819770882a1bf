package catalog

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
)

// Range is a range of offsets of one partition.
type Range struct {
	Partition string // the directory name, such as "orders-0"
	TopicID   string // empty if unknown
	From, To  uint64 // both inclusive; To is [Unbounded] if the last offset is unknown
	// Removed marks offsets below the log start offset, which only the history has. The catalog leaves it unset.
	Removed bool
}

func (r Range) String() string {
	if r.To == Unbounded {
		return fmt.Sprintf("%s: offsets from %d", r.Partition, r.From)
	}
	return fmt.Sprintf("%s: offsets %d to %d", r.Partition, r.From, r.To)
}

// Compare orders ranges by partition, topic id and first offset.
func (r Range) Compare(other Range) int {
	return cmp.Or(cmp.Compare(r.Partition, other.Partition), cmp.Compare(r.TopicID, other.TopicID), cmp.Compare(r.From, other.From))
}

// Deletion describes objects that are about to be deleted.
type Deletion struct {
	Volumes []*Volume // those that the objects belong to, if any
	// Objects are the stems of uploads, and the keys of packs and final manifests.
	Objects []string
	// Partitions has the result of [Catalog.PartitionOf] for each of those uploads.
	Partitions map[string]bool
	// Referrers has, by the stem of a shared upload, the volumes whose references remain. Such an upload,
	// like a private upload or a tail, does not count as a copy if its volumes have removed their replicas.
	Referrers map[string][]*Volume
}

// whyDeleted marks an object that is about to be deleted in [query.unusable].
const whyDeleted = "it is deleted"

// PartitionOf returns the name of an upload's partition. dir is its directory as the upload's keys have it.
func (c *Catalog) PartitionOf(ctx context.Context, dir, stem string) (string, error) {
	dir, err := c.fullPath(ctx, dir, stem)
	if err != nil {
		return "", err
	}
	name, _, _ := partitionName(dir)
	return cmp.Or(name, dir), nil
}

// PreviewDeletion builds each log that a deletion may affect, with and without the objects. It calls
// visit, one call at a time, with the log as it is now and the offsets that it would lose. A partition
// has one log for a restore and another for an attach, so ranges may repeat and overlap.
//
// The error wraps [remote.ErrNewerObject] if a later version of tierfs has stored a part of these logs.
// No other method may run meanwhile.
func (c *Catalog) PreviewDeletion(ctx context.Context, d Deletion, visit func(l *Log, lost []Range)) error {
	p := &preview{c: c, Deletion: d, unusable: map[string]string{}, deletedTopics: map[string]bool{}}
	for _, key := range d.Objects {
		p.unusable[key] = whyDeleted
	}
	queries, err := p.affectedLogs(ctx)
	if err != nil {
		return err
	}

	var mu sync.Mutex
	return each(ctx, queries, func(ctx context.Context, q query) error {
		before, after, err := p.logsAround(ctx, q)
		if err != nil {
			return err
		}
		history, err := p.lostHistory(ctx, q)
		if err != nil {
			return err
		}

		mu.Lock()
		defer mu.Unlock()
		visit(before, append(history, before.minus(after)...))
		return nil
	})
}

// preview is the state of one call of [Catalog.PreviewDeletion].
type preview struct {
	c *Catalog
	Deletion
	unusable      map[string]string // see [query.unusable]
	deletedTopics map[string]bool   // by id; a dead volume may still list such a topic
}

// affectedLogs returns the queries for the logs that may lose records with a volume's objects: those
// that a restore of the volume reads, and those that an attach reads. Only the latter include deleted
// topics, and attached topics, whose objects are stored under the name of their source. It also sets
// p.deletedTopics.
//
// Of several volumes, it takes one restore for each partition. It does not search their directories
// without a manifest, which would list all shared objects for each volume.
func (p *preview) affectedLogs(ctx context.Context) (queries []query, err error) {
	c, volumes := p.c, p.Volumes
	if len(volumes) == 1 && len(p.Partitions) > 0 {
		if _, _, err := c.Partitions(ctx, volumes[0]); err != nil { // finds the directories without a manifest
			return nil, err
		}
	}
	topics, _, err := c.Topics(ctx)
	if err != nil {
		return nil, err
	}

	// The history stays with a volume after its replica has moved.
	hasObjects := func(q query) bool { return p.Partitions[q.name] || haveHistory(volumes, q) }
	for _, t := range topics {
		if !t.Deleted.IsZero() {
			p.deletedTopics[t.ID] = true
		}
		had := slices.ContainsFunc(t.Volumes, func(v *Volume) bool { return slices.Contains(volumes, v) })
		for _, number := range t.Partitions {
			q := t.Partition(number).rules()
			q.tails = true
			if had || (t.Clone == nil && hasObjects(q)) {
				queries = append(queries, q)
			}
		}
	}
	for _, v := range volumes {
		queries = append(queries, v.tailQueries(v.backups)...)
	}

	for name := range p.Partitions {
		q := query{name: name}
		if i := slices.IndexFunc(volumes, func(v *Volume) bool { return len(v.dirs[name]) > 0 }); len(volumes) > 0 {
			q.volume = volumes[max(i, 0)]
		}
		for _, q.topicID = range q.topics() {
			if !p.deletedTopics[q.originalTopic()] { // a restore would not see the replicas that keep the topic
				queries = append(queries, q)
			}
		}
	}

	type identity struct {
		name, topicID, cluster string
		volume                 *Volume
	}
	unique := map[identity]query{}
	for _, q := range slices.Backward(queries) { // the first of equal queries has the tails
		unique[identity{q.name, q.topicID, q.cluster, q.volume}] = q
	}
	return slices.Collect(maps.Values(unique)), nil
}

// logsAround returns a log as it is now, and as it would be without the deleted objects.
func (p *preview) logsAround(ctx context.Context, q query) (before, after *Log, err error) {
	q.keepHoles = true // a restore with --gaps keep uses every segment
	before, err = p.c.Log(ctx, q)
	if err != nil {
		return nil, nil, err
	}
	if i := slices.IndexFunc(before.findings, func(f Finding) bool { return f.Kind == Unsupported }); i >= 0 {
		return nil, nil, fmt.Errorf("%w: %s", remote.ErrNewerObject, before.findings[i])
	}

	if p.c.listedOnlyBy(q, p.unusable) { // no command finds what remains of it
		return before, &Log{}, nil
	}
	after, err = p.logAfter(ctx, q, before.TopicID)
	return before, after, err
}

// logAfter returns a log as it would be without the deleted objects.
func (p *preview) logAfter(ctx context.Context, q query, topicID string) (*Log, error) {
	q.unusable = p.unusable
	q.leftovers = &leftovers{p.c.formerReplicas(q, topicID, p.deletedTopics[q.topicID]), p.Referrers}
	return p.c.Log(ctx, q)
}

// lostHistory returns the removed offsets that a log has within their period, and would lose. For a
// deleted topic, it includes all that an attach reaches. It does not compare the versions of a
// compacted log.
func (p *preview) lostHistory(ctx context.Context, q query) ([]Range, error) {
	if q.volume != nil || !haveHistory(p.Volumes, q) {
		return nil, nil
	}
	q.tails = true
	q.includeRemoved = true

	// The backup of a deleted topic may have ended before it recorded the period of the last removal.
	q.onlyKept = !p.deletedTopics[q.topicID]
	before, err := p.c.Log(ctx, q)
	if err != nil || before.Compacted {
		return nil, err
	}

	// A record is also lost if it remains in a dead volume, but no longer connects to the log.
	q.onlyKept = false
	after, err := p.logAfter(ctx, q, before.TopicID)
	if err != nil {
		return nil, err
	}

	var lost []Range
	for _, r := range before.minus(after) {
		if r.From < before.kafka.RemovedBelow {
			r.To = min(r.To, before.kafka.RemovedBelow-1)
			lost = append(lost, r)
		}
	}
	return lost, nil
}

// listedOnlyBy reports whether [Catalog.Topics] has the query's partition only because of final
// manifests that are about to be deleted.
func (c *Catalog) listedOnlyBy(q query, deleted map[string]string) (only bool) {
	has := func(d *directory) bool { return d.current && cmp.Or(d.topicID, q.topicID) == q.topicID }
	for _, v := range c.volumes {
		if v.Clone() || q.volume != nil {
			continue
		}
		if slices.ContainsFunc(v.dirs[q.name], has) {
			return false
		}
		for _, r := range v.removals[q.name] {
			if r.topicID != q.topicID || !c.keeps(r) {
				continue
			}
			if deleted[r.object.Key] == "" {
				return false
			}
			only = true
		}
	}
	return only
}

// topics returns the ids of the topics in which the query's volume had a partition of that name. An
// empty id stands for the volume's newest directory.
func (q query) topics() []string {
	ids := []string{""}
	if q.volume == nil {
		return ids
	}
	dirs := q.volume.dirs[q.name]
	for _, d := range dirs {
		if d.topicID != dirs[0].topicID && !slices.Contains(ids, d.topicID) {
			ids = append(ids, d.topicID)
		}
	}
	return ids
}

// originalTopic returns the id of the topic that a query for a volume's partition selects. It returns ""
// if that is unknown, and for a clone, whose topic outlives the original.
func (q query) originalTopic() string {
	if q.volume == nil || q.volume.Clone() || len(q.volume.dirs[q.name]) == 0 {
		return ""
	}
	return cmp.Or(q.topicID, q.volume.dirs[q.name][0].topicID)
}

// spans returns the ascending offsets of the log's segments and its tail.
func (c *Chain) spans() (spans []span) {
	for _, s := range c.Segments {
		spans = append(spans, span{s.Start, s.End + 1})
	}
	if c.Tail != nil {
		spans = append(spans, c.Tail.spans...)
	}
	return spans
}

// minus returns the offsets that the log has and another one lacks. If the log has 0 to 299, and the
// other has 100 to 199, those are 0 to 99 and 200 to 299.
func (l *Log) minus(other *Log) (ranges []Range) {
	rest := other.spans()
	if other.Compacted { // it does not lack what its log cleaner has removed
		rest = slices.Insert(rest, 0, span{other.Start, other.intact()})
	}
	for _, s := range l.spans() {
		for from := max(s.from, l.Start); from < s.next; {
			switch next := s.next; {
			case len(rest) > 0 && rest[0].next <= from:
				rest = rest[1:]
			case len(rest) > 0 && rest[0].from <= from:
				from = rest[0].next
			default:
				if len(rest) > 0 {
					next = min(next, rest[0].from)
				}
				ranges = append(ranges, Range{Partition: l.Name, TopicID: l.TopicID, From: from, To: next - 1})
				from = next
			}
		}
	}
	return ranges
}

// haveHistory reports whether one of the volumes keeps removed records of a query's partition.
func haveHistory(volumes []*Volume, q query) bool {
	hasPieces := func(b *backup) bool { return len(b.view.Load().removals[q.name]) > 0 }
	return slices.ContainsFunc(volumes, func(v *Volume) bool {
		manifests := v.history[bucket.HashPartition(q.topicID, q.name)]
		return len(manifests) > 0 || slices.ContainsFunc(v.backups, hasPieces)
	})
}
