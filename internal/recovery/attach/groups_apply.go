package attach

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// SavedGroups selects the offsets that [RestoreGroups] applies.
type SavedGroups struct {
	Cluster string   // may be empty
	Groups  []string // empty for all
	Topics  config.TopicFilter
	// At excludes the later recovery points. If it is zero, the last point that has offsets counts, and
	// the cluster must have none of its groups' offsets.
	At time.Time
}

// groupRestore is the state of one call of [RestoreGroups]. Its drafts are the cluster's existing topics.
type groupRestore struct {
	*generator
	wanted SavedGroups
	store  catalog.Options
}

// RestoreGroups gives the consumer groups and the share groups of a cluster their saved offsets, after
// its brokers were restored. As in an attach, they come from the newest recovery point that the logs
// reach, and no existing offset is moved. The report has no topics.
func RestoreGroups(ctx context.Context, kafka Kafka, store catalog.Options, wanted SavedGroups) (*Report, error) {
	g := &generator{target: Target{Kafka: kafka}, plan: &attachplan.Plan{}, remarks: map[remark][]string{}}
	r := &groupRestore{g, wanted, store}
	for _, step := range []func(context.Context) error{r.open, r.readGroups, r.readRanges, r.planOffsets, r.checkLost} {
		if err := step(ctx); err != nil {
			return nil, err
		}
	}

	e := newExecution(g.target, g.plan)
	for _, d := range g.drafts {
		e.active[d.Name] = &d.Topic
		e.created[d.Name] = true // so that another offset than the planned one is a problem
	}
	err := e.commitGroups(ctx)
	e.report.Notes = slices.Concat(g.plan.Notes, offsetNotes(g.plan))
	e.report.conclude()
	return e.report, err
}

// open reads the cluster's topics, and the catalog.
func (r *groupRestore) open(ctx context.Context) (err error) {
	r.cluster, err = r.target.Kafka.Describe(ctx, nil)
	if err != nil {
		return err
	}
	if id := r.wanted.Cluster; id != "" && id != r.cluster.ID {
		return fmt.Errorf("the bootstrap servers belong to cluster %s, not to %s; `tierfs attach` restores groups in another cluster", r.cluster.ID, id)
	}

	r.store.Scope = catalog.OfPartitions() // no log is read
	r.catalog, err = catalog.Open(ctx, r.store)
	if err != nil {
		return err
	}
	_, err = r.catalog.ChooseConcurrent(ctx, r.cluster.ID, slices.Collect(maps.Values(r.cluster.TopicIDs)), r.wanted.Topics.Match)
	return err
}

// readGroups makes the last recovery point before the loss the saved state, with the wanted groups.
func (r *groupRestore) readGroups(ctx context.Context) error {
	p, err := r.lastPoint(ctx)
	if err != nil {
		return err
	}
	r.point = p
	state := *p.State
	state.Groups = r.selectGroups(p.State.Groups)
	state.ShareGroups = r.selectGroups(p.State.ShareGroups)
	r.state = &state

	for _, name := range r.wanted.Groups {
		if !slices.ContainsFunc(state.AllGroups(), func(g clusterstate.Group) bool { return g.Name == name }) {
			return fmt.Errorf("the recovery point of %s has no offsets of --group %q", human.Time(p.Ended), name)
		}
	}

	announced := clusterstate.AnnouncedLoss(state.Interval)
	if age := r.wanted.At.Sub(p.Ended); age > announced {
		r.lacks("the last recovery point is %s before --at", age.Round(time.Minute))
	}
	needed := []clusterstate.Part{clusterstate.PartTopics, clusterstate.PartGroups, clusterstate.PartShareGroups}
	for _, f := range state.Failures {
		if slices.Contains(needed, f.Part) && state.Captured.Sub(f.Complete) > announced {
			r.lacks("the recovery point is incomplete: %s", f)
		}
	}
	return nil
}

// lastPoint returns the point that [SavedGroups.At] selects. The restored cluster writes points without groups.
func (r *groupRestore) lastPoint(ctx context.Context) (*clusterstate.Point, error) {
	listed, err := r.catalog.Points(ctx, r.cluster.ID)
	if err != nil {
		return nil, err
	}
	at := r.wanted.At
	hasOffsets := func(g clusterstate.Group) bool { return len(g.Offsets) > 0 }
	for _, stored := range slices.Backward(listed) {
		if !at.IsZero() && stored.Ended.After(at) {
			continue
		}
		p, err := clusterstate.ReadPoint(ctx, r.store.Store, stored)
		switch {
		case clusterstate.IsUnusable(err):
			r.lacks("a later recovery point cannot be used: %v", err)
		case err != nil:
			return nil, err
		case !at.IsZero() || slices.ContainsFunc(p.State.AllGroups(), hasOffsets):
			return p, nil
		}
	}
	return nil, fmt.Errorf("the store has no usable recovery point with group offsets of cluster %s%s", r.cluster.ID, human.When(!at.IsZero(), " before --at"))
}

// selectGroups returns the wanted groups with their offsets in the wanted topics. A partition of such a
// topic without an offset gets its log start, because auto.offset.reset could skip its records.
func (r *groupRestore) selectGroups(all []clusterstate.Group) (selected []clusterstate.Group) {
	for _, g := range all {
		if len(r.wanted.Groups) > 0 && !slices.Contains(r.wanted.Groups, g.Name) {
			continue
		}
		saved := map[string]map[int32]clusterstate.Offset{} // by topic id and partition
		for _, o := range g.Offsets {
			if saved[o.TopicID] == nil {
				saved[o.TopicID] = map[int32]clusterstate.Offset{}
			}
			saved[o.TopicID][o.Partition] = o
		}

		g.Offsets = nil
		for _, id := range slices.Sorted(maps.Keys(saved)) {
			t := r.point.State.Topic(id)
			if t == nil || !r.wanted.Topics.Match(t.Name) {
				continue
			}
			for number := range max(t.Partitions, int32(len(r.cluster.Topics[t.Name]))) {
				o, ok := saved[id][number]
				if !ok || o.Offset < 0 {
					then, _ := r.point.Log(id, number)
					o = clusterstate.Offset{TopicID: id, Partition: number, Offset: then.Start}
				}
				g.Offsets = append(g.Offsets, o)
			}
		}
		if len(g.Offsets) > 0 {
			selected = append(selected, g)
		}
	}
	return selected
}

// readRanges makes a draft of each saved topic that the cluster has, with the ranges of its logs.
func (r *groupRestore) readRanges(ctx context.Context) error {
	var names []string
	for _, t := range r.state.Topics {
		switch {
		case r.cluster.TopicIDs[t.Name] == t.ID:
			r.drafts = append(r.drafts, &draft{Topic: attachplan.Topic{Name: t.Name, SourceName: t.Name, SourceID: t.ID}})
			names = append(names, t.Name)
		case len(r.state.TopicGroups(t.ID)) > 0:
			r.lacks("the offsets in %s are not applied: the topic was deleted or recreated, or this client may not describe it", t.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}

	return retry(ctx, func() error {
		cluster, err := r.target.Kafka.Describe(ctx, names)
		if err != nil {
			return err
		}
		ranges, err := r.leaderRanges(ctx, cluster)
		if err != nil {
			return err
		}
		for _, d := range r.drafts {
			d.Partitions = nil
			for number := range int32(max(len(cluster.Topics[d.Name]), 1)) {
				p := Partition{d.Name, number}
				o, ok := ranges[p]
				if !ok {
					return fmt.Errorf("%w: %s has no leader; start all brokers, and repeat the command", ErrTransient, p)
				}
				d.Partitions = append(d.Partitions, attachplan.Partition{Number: number, Start: o.Start, End: o.End})
			}
			d.logs = make([]resolved, len(d.Partitions))
		}
		return nil
	})
}

// leaderRanges returns the offsets of the partitions whose leaders respond.
func (r *groupRestore) leaderRanges(ctx context.Context, cluster *Cluster) (map[Partition]Offsets, error) {
	led := map[int32][]Partition{}
	for name, partitions := range cluster.Topics {
		for number, p := range partitions {
			if p.Leader >= 0 {
				led[p.Leader] = append(led[p.Leader], Partition{name, int32(number)})
			}
		}
	}

	ranges := map[Partition]Offsets{}
	for node, partitions := range led {
		offsets, err := r.target.Kafka.Offsets(ctx, node, partitions)
		if err != nil {
			return nil, err
		}
		maps.Copy(ranges, offsets)
	}
	return ranges, nil
}

// planOffsets plans the groups with the newest point that all logs reach, also those of other topics
// than the wanted ones. An application may have written its results there.
func (r *groupRestore) planOffsets(ctx context.Context) error {
	var logs []catalog.Extent
	for _, d := range r.drafts {
		if r.state.Topic(d.SourceID).Untiered {
			continue
		}
		for _, p := range d.Partitions {
			e := catalog.Topic{ID: d.SourceID, Name: d.Name}.Extent(p.Number, nil)
			e.End = uint64(p.End)
			logs = append(logs, e)
		}
	}
	choice, err := r.catalog.CompletePointBefore(ctx, r.cluster.ID, r.point.Ended, logs)
	if err != nil {
		return err
	}
	if choice.Point == nil {
		r.lacks("the groups' offsets may be ahead of the results in %s, for which no recovery point is complete", choice.HeldBackBy)
		choice.Point = r.point
	}

	r.plan.RecoveryPoint = attachplan.RecoveryPoint{Captured: choice.Point.OffsetsRead().UTC(), HeldBackBy: choice.HeldBackBy, Reason: choice.Reason}
	r.planGroups(r.offsetsOf(choice.Point))
	r.addRemarks()
	if len(r.plan.Groups) == 0 {
		return fmt.Errorf("the recovery point of %s has no offsets in the selected topics of the cluster; %s", human.Time(r.point.Ended), atAdvice)
	}
	return nil
}

const atAdvice = "give the time that `tierfs restore` has printed with --at"

// checkLost fails without a time if a group has offsets. The last point may then be from after the restore.
func (r *groupRestore) checkLost(ctx context.Context) error {
	if !r.wanted.At.IsZero() {
		return nil
	}
	for _, g := range r.plan.Groups {
		err := retry(ctx, func() error {
			current, err := r.target.Kafka.GroupOffsets(ctx, g)
			if err == nil && len(current) > 0 {
				return errors.New("it has offsets already, so nothing was changed; " + atAdvice)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("group %q: %w", g.Name, err)
		}
	}
	return nil
}

// lacks makes the result incomplete. No flag accepts that.
func (r *groupRestore) lacks(format string, args ...any) {
	r.plan.Incomplete = append(r.plan.Incomplete, fmt.Sprintf(format, args...))
}
