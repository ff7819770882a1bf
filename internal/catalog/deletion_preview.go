package catalog

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/tierfs/tierfs/internal/bucket/remote"
)

// Range is a range of offsets of one partition.
type Range struct {
	Partition string // the directory name, such as "orders-0"
	TopicID   string // empty if unknown
	From, To  uint64 // both inclusive; To is [Unbounded] if the last offset is unknown
	// Removed is set if the offsets are below the log start offset, so that only the history has them.
	Removed bool
}

func (r Range) String() string {
	if r.To == Unbounded {
		return fmt.Sprintf("%s: offsets from %d", r.Partition, r.From)
	}
	return fmt.Sprintf("%s: offsets %d to %d", r.Partition, r.From, r.To)
}

// Deletion is an upload that is about to be deleted.
type Deletion struct {
	Stem  string // its keys without their suffixes
	Path  string // of the partition's directory, as its keys have it
	Start uint64 // its base offset
}

// whyDeleted marks an object that is about to be deleted in [query.unusable].
const whyDeleted = "it is deleted"

// Exclusive returns the offsets that the logs have now, and would lack after the deletion of some
// uploads, and of the packs and final manifests with the given keys. These objects are those of the
// given volumes, if any. The error wraps [remote.ErrNewerObject] if a later version of tierfs
// has stored a part of these logs. No other method may run meanwhile.
//
// referrers has, by the stem of a shared upload, the volumes whose references remain. Such an upload,
// like a private upload or a tail, does not count as a copy if its volumes have removed their replicas.
func (c *Catalog) Exclusive(ctx context.Context, volumes []*Volume, deletions []Deletion, keys []string, referrers map[string][]*Volume) ([]Range, error) {
	deleted := map[string]string{}
	byName := map[string][]Deletion{}
	for _, key := range keys {
		deleted[key] = whyDeleted
	}
	for _, d := range deletions {
		dir, err := c.fullPath(ctx, d.Path, d.Stem)
		if err != nil {
			return nil, err
		}
		name, _, _ := partitionName(dir)
		name = cmp.Or(name, dir)
		deleted[d.Stem] = whyDeleted
		byName[name] = append(byName[name], d)
	}
	queries, deletedTopics, err := c.affectedLogs(ctx, volumes, byName)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	var all []Range
	hasLog, inLog := map[string]bool{}, map[string]bool{} // by partition name, and by stem
	starts := map[[2]string]uint64{}                      // by partition name and topic id
	err = each(ctx, queries, func(ctx context.Context, q query) error {
		before, after, err := c.logsAround(ctx, q, deletedTopics[q.topicID], deleted, referrers)
		if err != nil {
			return err
		}
		removed, err := c.exclusiveHistory(ctx, volumes, q, deletedTopics[q.topicID], deleted, referrers)
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		log := [2]string{q.name, before.TopicID}
		starts[log] = max(starts[log], before.kafka.RemovedBelow)
		all = append(all, removed...)
		all = append(all, before.minus(after)...)
		hasLog[q.name] = hasLog[q.name] || len(before.Segments) > 0 || before.Start > 0
		for _, s := range before.Segments {
			for _, one := range s.Copies {
				inLog[one.stem] = true
			}
		}
		return nil
	})
	// Uploads without a log belong to a broker other than Kafka, or their metadata is lost.
	for name, uploads := range byName {
		uploads = slices.DeleteFunc(uploads, func(d Deletion) bool { return inLog[d.Stem] })
		if !hasLog[name] && len(uploads) > 0 {
			first := slices.MinFunc(uploads, func(a, b Deletion) int { return cmp.Compare(a.Start, b.Start) })
			all = append(all, Range{Partition: name, From: first.Start, To: Unbounded})
		}
	}
	return splitRemoved(joinRanges(all), starts), err
}

// splitRemoved marks the offsets that are below the start of their log.
func splitRemoved(ranges []Range, starts map[[2]string]uint64) (split []Range) {
	for _, r := range ranges {
		start := starts[[2]string{r.Partition, r.TopicID}]
		if r.From < start {
			split = append(split, Range{Partition: r.Partition, TopicID: r.TopicID, From: r.From, To: min(r.To, start-1), Removed: true})
			r.From = start
		}
		if r.From <= r.To {
			split = append(split, r)
		}
	}
	return split
}

// affectedLogs returns the queries for the logs that may lose records with a volume's objects: those
// that a restore of the volume reads, and those that an attach reads. Only the latter include deleted
// topics, and attached topics, whose objects are stored under the name of their source. It also returns
// the ids of the deleted topics.
//
// Of several volumes, it takes one restore for each partition. It does not search their directories
// without a manifest, which would list all shared objects for each volume.
func (c *Catalog) affectedLogs(ctx context.Context, volumes []*Volume, byName map[string][]Deletion) (queries []query, deleted map[string]bool, err error) {
	if len(volumes) == 1 && len(byName) > 0 {
		if _, _, err := c.Partitions(ctx, volumes[0]); err != nil { // finds the directories without a manifest
			return nil, nil, err
		}
	}
	topics, _, err := c.Topics(ctx)
	if err != nil {
		return nil, nil, err
	}
	deleted = map[string]bool{}
	// The history stays with a volume after its replica has moved.
	hasObjects := func(q query) bool { return byName[q.name] != nil || haveHistory(volumes, q) }
	for _, t := range topics {
		if !t.Deleted.IsZero() {
			deleted[t.ID] = true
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
	for name := range byName {
		q := query{name: name}
		if i := slices.IndexFunc(volumes, func(v *Volume) bool { return len(v.dirs[name]) > 0 }); len(volumes) > 0 {
			q.volume = volumes[max(i, 0)]
		}
		for _, q.topicID = range q.topics() {
			if !deleted[q.originalTopic()] { // a restore would not see the replicas that keep the topic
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
	return slices.Collect(maps.Values(unique)), deleted, nil
}

// logsAround returns a log as it is now, and as it would be without the deleted objects.
func (c *Catalog) logsAround(ctx context.Context, q query, topicDeleted bool, deleted map[string]string, referrers map[string][]*Volume) (before, after *Log, err error) {
	q.keepHoles = true // a restore with --gaps keep uses every segment
	if before, err = c.Log(ctx, q); err != nil {
		return nil, nil, err
	}
	if i := slices.IndexFunc(before.findings, func(f Finding) bool { return f.Kind == Unsupported }); i >= 0 {
		return nil, nil, fmt.Errorf("%w: %s", remote.ErrNewerObject, before.findings[i])
	}
	if c.listedOnlyBy(q, deleted) { // no command finds what remains of it
		return before, &Log{}, nil
	}
	q.unusable = deleted
	q.leftovers = &leftovers{c.formerReplicas(q, before.TopicID, topicDeleted), referrers}
	after, err = c.Log(ctx, q)
	return before, after, err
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

// minus returns the offsets that the log has and another one lacks.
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

func compareRanges(a, b Range) int {
	return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.TopicID, b.TopicID), cmp.Compare(a.From, b.From))
}

// joinRanges sorts ranges, and joins those of one partition that overlap or are adjacent.
func joinRanges(ranges []Range) (joined []Range) {
	slices.SortFunc(ranges, compareRanges)
	for _, r := range ranges {
		n := len(joined) - 1
		sameLog := n >= 0 && joined[n].Partition == r.Partition && joined[n].TopicID == r.TopicID
		if sameLog && r.From <= joined[n].To+1 {
			joined[n].To = max(joined[n].To, r.To)
		} else {
			joined = append(joined, r)
		}
	}
	return joined
}
