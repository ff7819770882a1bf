package attach

import (
	"context"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/archive/catalog"
	"github.com/tierfs/tierfs/internal/format/attachplan"
	"github.com/tierfs/tierfs/internal/format/clusterstate"
)

// groupPartition identifies a group's offset in the source cluster.
type groupPartition struct {
	group, topicID string
	number         int32
}

// choosePoint returns the group offsets of the newest recovery point that is complete for the
// planned topics. It returns nil if there is none, or if the plan needs none.
func (g *generator) choosePoint(ctx context.Context) (map[groupPartition]clusterstate.Offset, error) {
	planned := map[string]bool{}
	var logs []catalog.Extent
	for _, d := range g.drafts {
		planned[d.SourceID] = true
		for _, r := range d.logs {
			logs = append(logs, r.extent)
		}
	}
	hasOffsets := func(group clusterstate.Group) bool {
		return slices.ContainsFunc(group.Offsets, func(o clusterstate.Offset) bool { return planned[o.TopicID] })
	}
	if g.SkipGroups || !slices.ContainsFunc(g.state.Groups, hasOffsets) {
		return nil, nil
	}
	for _, t := range g.attached {
		for _, p := range t.Partitions {
			logs = append(logs, catalog.Extent{TopicID: t.SourceID, Partition: p.Number, Name: t.SourceDir(p.Number), End: uint64(p.End)})
		}
	}
	choice, err := g.catalog.NewestCompletePoint(ctx, g.plan.Source.Cluster, logs)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", g.Source.URL, err)
	}
	if len(choice.Unusable) > 0 {
		g.note("a recovery point cannot be used: %v", choice.Unusable[0])
	}
	g.plan.Source.RecoveryPoint = attachplan.RecoveryPoint{HeldBackBy: choice.HeldBackBy, Reason: choice.Reason}
	if choice.Point == nil {
		return nil, nil
	}
	g.plan.Source.RecoveryPoint.Captured = choice.Point.State.Captured
	offsets := map[groupPartition]clusterstate.Offset{}
	for _, group := range choice.Point.State.Groups {
		for _, o := range group.Offsets {
			offsets[groupPartition{group.Name, o.TopicID, o.Partition}] = o
		}
	}
	return offsets, nil
}

// offsetAtPoint returns where a group resumes in a partition in which it has the saved offset.
func (g *generator) offsetAtPoint(point map[groupPartition]clusterstate.Offset, group string, saved clusterstate.Offset, d *draft) clusterstate.Offset {
	o, found := point[groupPartition{group, saved.TopicID, saved.Partition}]
	if !found {
		// Without an offset, the consumer's auto.offset.reset could take it to the end of the log.
		o = clusterstate.Offset{TopicID: saved.TopicID, Partition: saved.Partition, Offset: d.Partitions[saved.Partition].Start}
	}
	if saved.Offset <= o.Offset { // the group has not advanced, or was moved back
		return saved
	}
	if !found {
		g.remark(d.Name, "group %q had no offset in a partition at the recovery point, and starts at the beginning of that log", group)
	}
	return o
}

// Skip is a range of offsets that a group has not consumed, and that the attached log lacks.
type Skip struct {
	Group     string `json:"group"`
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	From      int64  `json:"from"` // the group's offset in the source cluster
	To        int64  `json:"to"`   // its offset in the target cluster
}

// Skips returns the group offsets that a plan moves forward.
func Skips(plan *attachplan.Plan) (skips []Skip) {
	for _, g := range plan.Groups {
		for _, o := range g.Offsets {
			if o.Saved < o.Offset {
				skips = append(skips, Skip{g.Name, o.Topic, o.Partition, o.Saved, o.Offset})
			}
		}
	}
	return skips
}

// PointNotes says what an operator must know about the source of a plan's group offsets.
func PointNotes(plan *attachplan.Plan) (notes []string) {
	if len(plan.Groups) == 0 {
		return nil
	}
	point := plan.Source.RecoveryPoint
	if point.Captured.IsZero() {
		notes = append(notes, "no recovery point is complete, so the groups get their last saved offsets, and a pipeline may skip records; "+
			"move its group back before it starts")
	}
	if point.HeldBackBy != "" {
		notes = append(notes, fmt.Sprintf("%s holds the recovery point back: %s", point.HeldBackBy, point.Reason))
	}
	return notes
}
