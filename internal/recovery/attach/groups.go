package attach

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// planResumption decides where the applications resume: the offsets of their groups, and the ranges of
// their repartition, transactional and progress topics.
func (g *generator) planResumption(ctx context.Context) error {
	if err := g.findProgressTopics(ctx); err != nil {
		return err
	}
	if g.state == nil {
		return errors.Join(g.cutTransactions(ctx, nil), g.rewindProgress(ctx, nil))
	}
	g.addRepartitionOffsets()
	if err := g.lowerPurgedExtents(ctx); err != nil {
		return err
	}
	chosen, err := g.choosePoint(ctx)
	if err != nil {
		return err
	}
	point := g.offsetsOf(chosen)
	if err := g.rewindRepartitions(ctx, point); err != nil {
		return err
	}
	if err := g.cutTransactions(ctx, chosen); err != nil {
		return err
	}
	if err := g.rewindProgress(ctx, chosen); err != nil {
		return err
	}
	g.planGroups(point)
	return nil
}

// planGroups adds the groups that have saved offsets in the planned topics. They get the offsets of
// the point unless it is nil, moved into the attached ranges. A saved offset beyond the end also shows
// that the source had more records than the store.
func (g *generator) planGroups(point *pointOffsets) {
	byID := map[string]*draft{}
	for _, d := range g.drafts {
		byID[d.SourceID] = d
	}
	for i, saved := range g.state.AllGroups() {
		group := attachplan.Group{Name: saved.Name, Share: i >= len(g.state.Groups)}
		for _, o := range saved.Offsets {
			d := byID[o.TopicID]
			if d != nil { // without an offset, the settings decide where a share group starts
				group.Configs = saved.Configs
			}
			if d == nil || o.Offset < 0 || o.Partition < 0 || int(o.Partition) >= len(d.Partitions) {
				continue
			}
			p := &d.Partitions[o.Partition] // shared with the plan
			if !d.logs[o.Partition].cut {
				p.KnownEnd = max(p.KnownEnd, o.Offset)
			}
			if point != nil {
				o = point.resume(saved.Name, o, d)
			}
			group.Offsets = append(group.Offsets, attachplan.GroupOffset{
				Topic: d.Name, Partition: o.Partition, Offset: min(max(o.Offset, p.Start), p.End),
				Saved: o.Offset, Metadata: o.Metadata,
			})
		}
		if len(group.Offsets)+len(group.Configs) == 0 || g.SkipGroups {
			continue
		}

		g.plan.Groups = append(g.plan.Groups, group)
		if group.Share {
			g.plan.Version = attachplan.ShareGroupVersion
		}
	}
	if point != nil {
		point.noteMovedBack()
	}
}

// commitGroups commits the plan's offsets in the attached topics.
func (e *execution) commitGroups(ctx context.Context) error {
	results := make([]GroupResult, len(e.plan.Groups))
	var group errgroup.Group
	group.SetLimit(parallel)
	for i, g := range e.plan.Groups {
		group.Go(func() error {
			results[i] = e.restoreGroup(ctx, g)
			return ctx.Err()
		})
	}
	err := group.Wait()
	e.report.Groups = slices.DeleteFunc(results, func(r GroupResult) bool {
		return r.Committed+r.Kept == 0 && r.Problem == ""
	})
	if len(e.report.Groups) > 0 {
		e.report.RecoveryPoint = e.plan.RecoveryPoint
		e.report.Skipped = slices.DeleteFunc(Skips(e.plan), func(s Skip) bool { return !e.attached(s.Topic) })
	}
	return err
}

// restoreGroup restores a group's offsets, and then its settings. A group that refuses the offsets may
// be another application's, so it does not get the settings either.
func (e *execution) restoreGroup(ctx context.Context, g attachplan.Group) GroupResult {
	result := e.commitGroup(ctx, g)
	if len(g.Configs) == 0 || len(e.active) == 0 || result.Problem != "" {
		return result
	}

	err := retry(ctx, func() error { return e.Kafka.AddGroupConfigs(ctx, g) })
	if err != nil {
		result.Name = g.Name
		result.Problem = "the settings were not restored: " + human.OneLine(err) + "; set them with kafka-configs.sh"
	}
	return result
}

// commitGroup commits a group's offsets in the partitions in which it has none. It never moves an
// offset, because consumers may have advanced it since an earlier run.
func (e *execution) commitGroup(ctx context.Context, g attachplan.Group) (result GroupResult) {
	offsets := slices.DeleteFunc(slices.Clone(g.Offsets), func(o attachplan.GroupOffset) bool {
		return !e.attached(o.Topic)
	})
	if len(offsets) == 0 {
		return result
	}
	var taken map[string]bool // new topics in which a consumer has committed first
	err := retry(ctx, func() error {
		current, err := e.Kafka.GroupOffsets(ctx, g)
		if err != nil {
			return err
		}
		result = GroupResult{}
		taken = map[string]bool{}
		var missing []attachplan.GroupOffset
		for _, o := range offsets {
			switch at, exists := current[Partition{o.Topic, o.Partition}]; {
			case !exists:
				missing = append(missing, o)
			case at == o.Offset:
				result.Committed++
			default:
				result.Kept++
				if e.created[o.Topic] {
					taken[o.Topic] = true
				}
			}
		}
		if len(missing) > 0 {
			err = e.Kafka.CommitOffsets(ctx, g, missing)
		}
		if err == nil {
			result.Committed += len(missing)
		}
		return err
	})
	result.Name = g.Name
	tool := "kafka-consumer-groups.sh"
	if g.Share {
		tool = "kafka-share-groups.sh"
	}
	switch {
	case errors.Is(err, ErrGroupActive):
		result.Problem = "the group has active members, so its offsets were not committed; stop its consumers and repeat the command"
	case err != nil:
		result.Problem = "the offsets were not committed: " + human.OneLine(err)
	case len(taken) > 0:
		result.Problem = fmt.Sprintf("a consumer committed other offsets in %s before the saved ones were restored, and may have skipped records; "+
			"reset them with %s", listSome(slices.Sorted(maps.Keys(taken)), ", "), tool)
	}
	return result
}
