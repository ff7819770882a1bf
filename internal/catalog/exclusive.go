package catalog

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/tierfs/tierfs/internal/remote"
)

// Range is a range of offsets of one partition.
type Range struct {
	Partition string // the directory name, such as "orders-0"
	TopicID   string // empty if unknown
	From, To  uint64 // both inclusive; To is [Unbounded] if the last offset is unknown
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

// Exclusive returns the offsets that the volume's logs have now, and would lack after the
// deletions. v may be nil. The error wraps [remote.ErrLaterObject] if a later version of tierfs has
// stored a part of these logs. No other method may run meanwhile.
func (c *Catalog) Exclusive(ctx context.Context, v *Volume, deletions []Deletion) ([]Range, error) {
	if v != nil && len(deletions) > 0 {
		if _, _, err := c.Partitions(ctx, v); err != nil { // finds the directories without a manifest
			return nil, err
		}
	}
	deleted, byName := map[string]string{}, map[string][]Deletion{}
	for _, d := range deletions {
		name, _, _ := partitionName(d.Path)
		name = cmp.Or(name, d.Path)
		deleted[d.Stem], byName[name] = "it is deleted", append(byName[name], d)
	}
	var mu sync.Mutex
	var all []Range
	err := each(ctx, slices.Collect(maps.Keys(byName)), func(ctx context.Context, name string) error {
		ranges, err := c.exclusiveIn(ctx, Query{Name: name, Volume: v}, byName[name], deleted)
		mu.Lock()
		defer mu.Unlock()
		all = append(all, ranges...)
		return err
	})
	slices.SortFunc(all, func(a, b Range) int {
		return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.TopicID, b.TopicID), cmp.Compare(a.From, b.From))
	})
	return slices.Compact(all), err
}

// exclusiveIn is [Catalog.Exclusive] for all topics that had a partition of the query's name.
func (c *Catalog) exclusiveIn(ctx context.Context, q Query, deletions []Deletion, deleted map[string]string) (ranges []Range, err error) {
	inLog, start := map[string]bool{}, Unbounded
	for _, q.TopicID = range q.topics() {
		before, err := c.Log(ctx, q)
		if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(before.findings, func(f Finding) bool { return f.Kind == Unsupported }); i >= 0 {
			return nil, fmt.Errorf("%w: %s", remote.ErrLaterObject, before.findings[i])
		}
		without := q
		without.unusable = deleted
		after, err := c.Log(ctx, without)
		if err != nil {
			return nil, err
		}
		ranges, start = append(ranges, before.minus(after)...), min(start, before.Start)
		for _, s := range before.Segments {
			for _, one := range s.Copies {
				inLog[one.stem] = true
			}
		}
	}
	// Uploads without a log belong to a broker other than Kafka, or their metadata is lost.
	first := slices.MinFunc(deletions, func(a, b Deletion) int { return cmp.Compare(a.Start, b.Start) }).Start
	if len(inLog) == 0 && start == 0 {
		ranges = append(ranges, Range{Partition: q.Name, From: first, To: Unbounded})
	}
	return ranges, nil
}

// topics returns the ids of the topics in which the query's volume had a partition of that name. An
// empty id stands for the volume's newest directory.
func (q Query) topics() []string {
	ids := []string{""}
	if q.Volume == nil {
		return ids
	}
	dirs := q.Volume.dirs[q.Name]
	for _, d := range dirs {
		if d.topicID != dirs[0].topicID && !slices.Contains(ids, d.topicID) {
			ids = append(ids, d.topicID)
		}
	}
	return ids
}

// minus returns the offsets that the log has and another one lacks.
func (l *Log) minus(other *Log) (ranges []Range) {
	add := func(from, to uint64) {
		if n := len(ranges); n > 0 && ranges[n-1].To+1 == from {
			ranges[n-1].To = to
		} else {
			ranges = append(ranges, Range{Partition: l.Name, TopicID: l.TopicID, From: from, To: to})
		}
	}
	rest := other.Segments
	for _, s := range l.Segments {
		for from := max(s.Start, l.Start); from <= s.End; {
			switch {
			case len(rest) > 0 && rest[0].End < from:
				rest = rest[1:]
			case len(rest) > 0 && rest[0].Start <= from:
				from = rest[0].End + 1
			case len(rest) > 0 && rest[0].Start <= s.End:
				add(from, rest[0].Start-1)
				from = rest[0].Start
			default:
				add(from, s.End)
				from = s.End + 1
			}
		}
	}
	return ranges
}
