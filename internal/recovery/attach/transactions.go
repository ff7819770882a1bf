package attach

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/human"
)

// The brokers upload independently, so the stored logs end at different times, and any late transaction may be
// in only some of them. All partitions with such transactions therefore end at the recovery point.

const splitAdvice = "--split-transactions attaches all stored records, whose transactions are whole if the producers had stopped in time"

func (d *draft) hasTransactions() bool {
	return slices.ContainsFunc(d.logs, func(r resolved) bool { return r.TransactionsEnd > 0 })
}

// cutTransactions ends the partitions with transactions at a point, which may be nil.
func (g *generator) cutTransactions(ctx context.Context, p *clusterstate.Point) error {
	if err := g.checkEarlier(ctx, p); err != nil {
		return err
	}
	if !g.SplitTransactions && g.point == nil && slices.ContainsFunc(g.drafts, (*draft).hasTransactions) {
		if g.endedInOrder(ctx) {
			return g.keepTransactions(ctx, p)
		}
		if !g.cut.IsZero() && (p == nil || !p.Ended.Equal(g.cut)) {
			return g.refuse("the remaining topics lack records of the recovery point at which the attached ones end" + g.heldBack() + "; " + splitAdvice)
		}
		if p != nil {
			g.plan.Cut = p.Ended.UTC()
		}
	}

	cuts := g.partitionsToCut(p)
	var topics []string
	for _, c := range cuts {
		topics = append(topics, c.Name)
	}
	names := listSome(distinct(topics), ", ")

	switch {
	case len(cuts) == 0:
		return nil
	case g.SplitTransactions:
		g.noteOffsets("the last transactions in %s may be partial, and exactly-once applications repeat their results", names)
		return nil
	}
	if reason := g.whyNoCut(ctx, p, cuts); reason != "" {
		return g.refuse(fmt.Sprintf("the transactions in %s cannot be attached whole: %s; %s", names, reason, splitAdvice))
	}
	if g.isDrill() { // it reads no records, and the point of a real disaster is another one
		return nil
	}

	g.noteOffsets("the partitions with transactions in %s end at the recovery point of %s; exactly-once applications "+
		"repeat what they processed while it was read", names, human.Time(p.Ended))
	undecided, err := g.applyCuts(ctx, p, cuts)
	for _, topic := range undecided {
		g.undecided = p.Ended
		g.topicShortfall(topic, "a transaction that was being committed at the recovery point may be partial; --at selects an earlier point")
	}
	return err
}

// partitionsToCut returns the planned partitions that may have a transaction which is not over at a point.
func (g *generator) partitionsToCut(p *clusterstate.Point) (cuts []*partitionCut) {
	for _, d := range g.drafts {
		for number, r := range d.logs {
			c := &partitionCut{draft: d, number: int32(number)}
			if p != nil {
				c.then, _ = p.Log(d.SourceID, c.number)
			}
			if r.Start < r.End && int64(r.TransactionsEnd) > max(c.then.ProgressEnd(), 0) {
				cuts = append(cuts, c)
			}
		}
	}
	return cuts
}

// whyNoCut says why the partitions must not end at a point without a flag, or returns "".
func (g *generator) whyNoCut(ctx context.Context, p *clusterstate.Point, cuts []*partitionCut) string {
	if p == nil {
		return "no recovery point is complete for them" + g.heldBack()
	}
	if g.point != nil || !g.cut.IsZero() { // --at or the interrupted run has chosen it
		return ""
	}

	atPoint := fmt.Sprintf("--at %s drops the later records of all topics", p.Ended.UTC().Format(time.RFC3339Nano))
	lag := g.stored.Lag(ctx, p, time.Time{}, topicsOf(cuts))
	for _, c := range cuts {
		switch {
		case p.Logs[c.SourceID] == nil && c.planned().Oldest.Before(p.State.Captured): // it is no new topic, or a copy
			return "the last complete recovery point does not have " + c.Name
		case int64(c.planned().End) <= c.then.End:
		case !g.Until.IsZero():
			return "they continue after the last recovery point before --until; " + atPoint
		case !c.source.Deleted.IsZero(): // the topics that remain have their parts of the later transactions
			return c.Name + " was deleted after the last complete recovery point, and the store does not have the last rounds of all selected topics, which can take a minute; " + atPoint
		case c.source.IsUnmounted():
			return "the source was unmounted after its last complete recovery point, and the store does not show a clean shutdown of all its brokers; " + atPoint
		case lag > 0:
			return fmt.Sprintf("the last complete recovery point is %s older than the source's last activity%s; %s", lag.Round(time.Second), g.heldBack(), atPoint)
		}
	}
	return ""
}

// heldBack returns why the plan has no later point, in parentheses, or "".
func (g *generator) heldBack() string {
	noted := g.plan.RecoveryPoint
	if noted.HeldBackBy == "" {
		return ""
	}
	return fmt.Sprintf(" (%s: %s)", noted.HeldBackBy, noted.Reason)
}

// refuse fails an attach before it has created anything. A command that only reports continues.
func (g *generator) refuse(reason string) error {
	if !g.dryRun && !g.isDrill() {
		return errors.New(reason)
	}
	g.plan.Incomplete = append(g.plan.Incomplete, reason)
	return nil
}
