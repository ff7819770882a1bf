package attach

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
)

// isRepartition reports whether a topic is a repartition topic of the Kafka Streams application
// whose id is group. The application deletes such records as soon as it has committed their offsets.
func isRepartition(topic, group string) bool {
	return strings.HasPrefix(topic, group+"-") && strings.HasSuffix(topic, "-repartition")
}

// repartition is a stored partition of a repartition topic, with its application's saved offset.
type repartition struct {
	*draft
	group string
	saved clusterstate.Offset
}

// addRepartitionOffsets gives each application a saved offset in all partitions of its repartition
// topics. It may have made its first commit, and purged the records, after the state was saved. Its
// offset was then at least the log start offset.
func (g *generator) addRepartitionOffsets() {
	state := *g.state
	state.Groups = slices.Clone(state.Groups)
	g.state = &state
	for i := range state.Groups {
		group := &state.Groups[i]
		for _, d := range g.drafts {
			if !isRepartition(d.SourceName, group.Name) {
				continue
			}
			for _, p := range d.Partitions {
				saved := func(o clusterstate.Offset) bool { return o.TopicID == d.SourceID && o.Partition == p.Number }
				if p.Start > 0 && !slices.ContainsFunc(group.Offsets, saved) {
					group.Offsets = append(slices.Clip(group.Offsets),
						clusterstate.Offset{TopicID: d.SourceID, Partition: p.Number, Offset: p.Start})
				}
			}
		}
	}
}

// repartitions returns the partitions whose purged records may be attached. Each occurs once.
func (g *generator) repartitions() (all []repartition) {
	if g.SkipGroups || g.plan.UsesHistory() {
		return nil
	}
	for _, d := range g.drafts {
		seen := map[int32]bool{}
		for _, group := range g.state.Groups {
			if !isRepartition(d.SourceName, group.Name) {
				continue
			}
			for _, o := range group.Offsets {
				stored := o.TopicID == d.SourceID && o.Partition >= 0 &&
					int(o.Partition) < len(d.logs) && !d.logs[o.Partition].absent
				if stored && o.Offset >= 0 && !seen[o.Partition] {
					seen[o.Partition] = true
					all = append(all, repartition{d, group.Name, o})
				}
			}
		}
	}
	return all
}

// lowerPurgedExtents finds out where the stored records of the empty partitions end. An application
// may have purged records that never reached the store, and a point that needs them is not complete.
func (g *generator) lowerPurgedExtents(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for _, one := range g.repartitions() {
		r := &one.logs[one.saved.Partition]
		if r.Start < r.End {
			continue
		}
		group.Go(func() (err error) {
			r.extent, err = g.lowerExtent(ctx, one.source, r.extent)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return fmt.Errorf("%s: %w", g.Source.URL, err)
	}
	return nil
}

// lowerExtent ends the extent of an empty log after the last removed record that the store has.
func (g *generator) lowerExtent(ctx context.Context, c *candidate, e catalog.Extent) (catalog.Extent, error) {
	l, err := g.catalog.Log(ctx, c.queryFrom(e.Partition, 0))
	if err == nil && l.End() > 0 { // without such a record, no earlier point is of more use
		e.End = min(e.End, l.End())
	}
	return e, err
}

// rewindRepartitions begins each partition at its application's restored offset, if the store has the
// records from there on. Otherwise the report lists the offsets as skipped. point may be nil.
func (g *generator) rewindRepartitions(ctx context.Context, point *pointOffsets) error {
	var mu sync.Mutex
	rewound := map[repartition]resolved{}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for _, one := range g.repartitions() {
		from, needed := one.neededRange(point)
		plain := one.logs[one.saved.Partition]
		if from >= plain.Start {
			continue
		}
		group.Go(func() error {
			r, err := g.query(ctx, one.source, one.saved.Partition, one.source.queryFrom(one.saved.Partition, from))
			if r.End < plain.End {
				r.Losses = nil // the report has the later offsets as missing
			}
			switch {
			case err != nil && !isDamage(err):
				return fmt.Errorf("%s: %w", g.Source.URL, err)
			case err != nil || r.End < needed || len(r.Losses) > len(plain.Losses):
				return nil
			}
			mu.Lock()
			defer mu.Unlock()
			rewound[one] = r
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	for one, r := range rewound {
		plain := one.Partitions[one.saved.Partition]
		g.replan(one.draft, plain.Number, r).KnownEnd = plain.KnownEnd
		g.remark(one.Name, "the log begins at the restored offset of its Kafka Streams application, which had purged those records")
	}
	return nil
}

// neededRange returns the application's restored offset, and the offset up to which the log must
// reach from there. The application writes the records after the point's end again.
func (one repartition) neededRange(point *pointOffsets) (from, end uint64) {
	plain := one.logs[one.saved.Partition]
	if point == nil {
		return uint64(one.saved.Offset), plain.End
	}
	from = uint64(point.resume(one.group, one.saved, one.draft).Offset)
	logs := point.logs[one.SourceID]
	switch {
	case plain.Start < plain.End:
		return from, plain.End
	case int(one.saved.Partition) >= len(logs): // it was created later
		return from, from
	}
	return from, min(plain.End, uint64(logs[one.saved.Partition].End))
}

// queryFrom returns a query for a partition's records from an offset on, even if they are removed.
func (c *candidate) queryFrom(number int32, start uint64) catalog.AttachQuery {
	q := c.logQuery(number)
	q.Start = &start
	return q
}
