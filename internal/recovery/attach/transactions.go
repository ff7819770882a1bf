package attach

import (
	"context"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/base/human"
	"github.com/tierfs/tierfs/internal/format/clusterstate"
)

// remainsAtPoint is what even a recovery point does not guarantee. Kafka cannot report the group
// offsets and the ends of all partitions at one instant.
const remainsAtPoint = "exactly-once applications repeat what they processed while the point was read, " +
	"and a transaction that was being committed at that moment can be partial"

// noteTransactions says what the plan means for users of transactions. p is the point of the group
// offsets, or nil.
func (g *generator) noteTransactions(ctx context.Context, p *clusterstate.Point) error {
	transactional := g.transactionsAfter(&clusterstate.Point{})
	if len(transactional) == 0 {
		return nil
	}
	if g.point != nil {
		g.noteOffsets("there are transactions in %s: %s", listSome(transactional, ", "), remainsAtPoint)
		return nil
	}
	if p == nil {
		_, choice, err := g.findPoint(ctx, nil)
		if err != nil {
			return fmt.Errorf("%s: %w", g.Source.URL, err)
		}
		p = choice.Point
	}
	if p == nil {
		g.noteOffsets("the transactions of the last backup intervals in %s can be committed in only some of their partitions",
			listSome(transactional, ", "))
		return nil
	}
	flag := "--at latest"
	if g.UntilText != "" {
		flag = "--at in place of --until"
	}
	if later := g.transactionsAfter(p); len(later) > 0 {
		g.noteOffsets("transactions follow the recovery point in %s: any of them can be committed in only some of its partitions, "+
			"and exactly-once applications repeat their results; to avoid that, use %s, which gives up %s after %s; even then, %s",
			listSome(later, ", "), flag, human.Quantity(g.offsetsAfter(p), "offset"),
			human.Time(p.Ended), remainsAtPoint)
	}
	return nil
}

// transactionsAfter returns the planned topics that have transactional batches or markers after a point.
func (g *generator) transactionsAfter(p *clusterstate.Point) (topics []string) {
	for _, d := range g.drafts {
		for number, r := range d.logs {
			then, _ := p.Log(d.SourceID, int32(number))
			if int64(r.TransactionsEnd) > max(then.End, 0) {
				topics = append(topics, d.Name)
			}
		}
	}
	return slices.Compact(topics)
}

// offsetsAfter counts the planned offsets after a point.
func (g *generator) offsetsAfter(p *clusterstate.Point) (n int64) {
	for _, d := range g.drafts {
		for _, planned := range d.Partitions {
			then, _ := p.Log(d.SourceID, planned.Number)
			n += max(0, planned.End-max(planned.Start, then.End))
		}
	}
	return n
}
