package attach

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/txn"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachdir"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// partitionCut is a partition that ends at a recovery point, or just before it; see [txn.Cut].
type partitionCut struct {
	*draft
	number int32
	then   clusterstate.Log // zero if the partition was created after the point

	// attached is set if an interrupted run has created the topic. The partition then only shows
	// what that run has kept.
	attached *attachplan.Partition

	result resolved
	window txn.Window
	damage error
}

func (c *partitionCut) planned() resolved { return c.logs[c.number] }

func topicsOf(cuts []*partitionCut) (topics []catalog.Topic) {
	for i, c := range cuts {
		if i == 0 || c.draft != cuts[i-1].draft {
			topics = append(topics, c.source.Topic)
		}
	}
	return topics
}

// applyCuts ends the partitions so that each transaction is whole or absent. It returns the topics in which
// one may be partial nevertheless.
func (g *generator) applyCuts(ctx context.Context, p *clusterstate.Point, cuts []*partitionCut) (undecided []string, err error) {
	all := slices.Concat(cuts, g.attachedCuts(p))
	if err := g.forEachCut(ctx, all, g.readWindow); err != nil {
		return nil, err
	}

	var windows []*txn.Window
	for _, c := range all {
		windows = append(windows, &c.window)
	}
	txn.Cut(windows)

	if err := g.forEachCut(ctx, cuts, g.shorten); err != nil {
		return nil, err
	}

	for _, c := range all {
		if c.window.Undecided || c.contradictsEarlierRun() || (!p.HasMargins && !c.window.IsEmpty()) {
			undecided = append(undecided, c.Name)
		}
	}
	for _, c := range cuts {
		if err := g.planCut(c); err != nil {
			return nil, err
		}
	}
	return undecided, nil
}

// attachedCuts returns the partitions of an interrupted run that have grown while the point was read.
func (g *generator) attachedCuts(p *clusterstate.Point) (cuts []*partitionCut) {
	for _, t := range g.attached {
		d := &draft{Topic: *t, source: &candidate{Topic: g.sourceOf(t)}}
		for i, part := range t.Partitions {
			if then, _ := p.Log(t.SourceID, part.Number); then.Growth > 0 && !part.Absent {
				cuts = append(cuts, &partitionCut{draft: d, number: part.Number, then: then, attached: &t.Partitions[i]})
			}
		}
	}
	return cuts
}

// contradictsEarlierRun reports whether an interrupted run has dropped a transaction that the other topics keep.
func (c *partitionCut) contradictsEarlierRun() bool {
	if c.attached == nil {
		return false
	}
	end := uint64(c.attached.End)
	isKept := func(t attachplan.Transaction) bool { return c.window.Keeps(t.ProducerID, end) }
	return c.damage != nil || c.window.Needed() > end || slices.ContainsFunc(c.attached.Aborts, isKept)
}

func (g *generator) forEachCut(ctx context.Context, cuts []*partitionCut, step func(context.Context, *partitionCut) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for _, c := range cuts {
		group.Go(func() error {
			err := step(ctx, c)
			if isDamage(err) {
				c.damage = err
				return nil
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return fmt.Errorf("%s: %w", g.Source.URL, err)
	}
	return nil
}

// readWindow ends a partition at the point, and reads its transactions from the same version of the log.
func (g *generator) readWindow(ctx context.Context, c *partitionCut) error {
	if c.then.End == clusterstate.UnknownEnd { // --at has reported the loss
		c.result = c.planned()
		c.window.End = c.result.End
		return nil
	}
	c.window = txn.Window{From: uint64(c.then.ProgressEnd()), Settled: uint64(c.then.End - c.then.Margin), End: uint64(c.then.End)}
	if c.attached != nil {
		c.result = resolved{Range: attachdir.Range{Start: uint64(c.attached.Start), End: c.window.End}, fromHistory: c.attached.FromHistory}
	} else {
		c.result = c.planned()
	}
	err := g.endAt(ctx, c, c.window.End)
	if err != nil || c.then.Growth == 0 || c.result.End <= max(c.result.Start, c.window.From) {
		return err
	}

	q := c.source.queryFrom(c.number, c.result.Start)
	q.End = c.window.End
	q.IncludeRemoved = g.plan.UsesHistory() || c.result.fromHistory
	return g.readRetrying(ctx, q, func(l *catalog.Reader) error { return attachdir.ReadWindow(ctx, l, &c.window) })
}

// shorten ends a partition before the markers of the dropped transactions.
func (g *generator) shorten(ctx context.Context, c *partitionCut) error {
	err := g.endAt(ctx, c, c.window.Allowed())
	if err != nil || !c.result.commitsDropped(&c.window) {
		return err
	}

	// Only a version from before the log cleaner's pass has the values that an abort must reveal.
	earlier, ok, err := g.readHistory(ctx, c.draft, c.number, c.result.Start, c.result.End)
	if ok {
		c.result = earlier
	}
	return err
}

// endAt lowers the end of a cut's result to an offset.
func (g *generator) endAt(ctx context.Context, c *partitionCut, end uint64) error {
	if c.result.End <= end || c.damage != nil {
		return nil
	}
	r, err := g.readEarlier(ctx, c.draft, c.number, c.result.Start, end)
	if err == nil {
		c.result = r
	}
	return err
}

// planCut replaces the planned range of a partition by the result of its cut.
func (g *generator) planCut(c *partitionCut) error {
	whole := c.planned()
	losses := c.result.lossesBeyond(whole)
	if c.damage != nil {
		losses = append(losses, c.damage.Error())
	}
	if c.result.commitsDropped(&c.window) {
		losses = append(losses, cleanedOpenTransaction)
	}
	if len(losses) > 0 && !g.acceptsLoss(c.Name) {
		return g.refuse(fmt.Sprintf("%s cannot end at the recovery point: %s; %s", c.SourceDir(c.number), losses[0], splitAdvice))
	}

	r := c.result
	r.cut, r.knownEnd, r.window = whole.cut, whole.knownEnd, &c.window
	r.Losses = distinct(slices.Concat(whole.Losses, losses))
	r.commitKept(r.window)
	g.replan(c.draft, c.number, r)
	return nil
}

const cleanedOpenTransaction = "the log cleaner has applied a transaction that was open at the recovery point"

// commitsDropped reports whether the log cleaner has kept an open transaction that the other
// partitions drop. w may be nil.
func (r *resolved) commitsDropped(w *txn.Window) bool {
	return w != nil && slices.ContainsFunc(r.Commits, func(t attachplan.Transaction) bool { return !w.Keeps(t.ProducerID, r.End) })
}

// commitKept commits the open transactions that are committed in other partitions. w may be nil.
func (r *resolved) commitKept(w *txn.Window) {
	var aborts []attachplan.Transaction
	for _, t := range r.Aborts {
		if w != nil && w.Keeps(t.ProducerID, r.End) {
			r.Commits = append(r.Commits, t)
		} else {
			aborts = append(aborts, t)
		}
	}
	r.Aborts = aborts
}
