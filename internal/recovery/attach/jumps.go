package attach

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/objstore"
)

// planJumps lists the groups that may have skipped removed records which the plan brings back, each
// with the command that moves it back. Attach does not move them, because they would also repeat all
// later records.
func (g *generator) planJumps(ctx context.Context) error {
	if g.state == nil || !g.plan.UsesHistory() {
		return nil
	}
	jumps, err := g.findJumps(ctx)
	if err != nil {
		return fmt.Errorf("%s: %w", g.Source.URL, err)
	}
	advice := human.Advice{BootstrapServers: g.BootstrapServers, CommandConfig: g.CommandConfig}
	for _, j := range jumps {
		d := g.drafts[slices.IndexFunc(g.drafts, func(d *draft) bool { return d.SourceID == j.TopicID })]
		resumes := g.resumeOffsets(j.Group, d)
		j.Offsets = slices.DeleteFunc(j.Offsets, func(o clusterstate.JumpOffset) bool {
			return resumes[o.Partition] <= o.Offset
		})
		if len(j.Offsets) > 0 {
			line := fmt.Sprintf("%s; to move it back in %s, stop its consumers and run: %s", j.Describe(d.SourceName), d.Name, j.MoveBack(advice, d.Name))
			g.plan.NotApplied = append(g.plan.NotApplied, line)
		}
	}
	return nil
}

func (g *generator) findJumps(ctx context.Context) ([]clusterstate.Jump, error) {
	kept := map[string]clusterstate.Kept{}
	for _, d := range g.drafts {
		if clusterstate.IsRepartition(d.SourceName) {
			continue
		}
		starts := map[int32]int64{}
		for _, p := range d.Partitions {
			starts[p.Number] = p.Start
		}
		kept[d.SourceID] = clusterstate.Kept{Starts: starts, Existed: cmp.Or(d.source.Deleted, g.state.Captured)}
	}
	points, err := g.catalog.Points(ctx, g.plan.Source.Cluster)
	if err != nil {
		return nil, err
	}
	var unusable error
	read := func(ctx context.Context, stored clusterstate.StoredPoint) (*clusterstate.Point, error) {
		p, err := clusterstate.ReadPoint(ctx, g.Source.Store, stored)
		if !clusterstate.IsUnusable(err) {
			return p, err
		}
		if !errors.Is(err, objstore.ErrNotFound) { // otherwise it has expired since the listing
			unusable = err
		}
		return nil, nil
	}
	jumps, err := clusterstate.Timeline{Points: points, Read: read}.Jumps(ctx, g.state.Groups, kept)
	if unusable != nil {
		g.note("a group may have skipped removed records unnoticed, because a recovery point is unreadable: %v", unusable)
	}
	return jumps, err
}

// resumeOffsets returns where a group resumes in each partition of a topic. Without a planned offset,
// that can be the end.
func (g *generator) resumeOffsets(name string, d *draft) (offsets []int64) {
	for _, p := range d.Partitions {
		offsets = append(offsets, p.End)
	}
	for _, group := range g.plan.Groups {
		if group.Name != name {
			continue
		}
		for _, o := range group.Offsets {
			if o.Topic == d.Name {
				offsets[o.Partition] = o.Offset
			}
		}
	}
	return offsets
}
