package attach

import (
	"context"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// After an orderly end the store has all that the source had committed, so no partition is cut. Only a
// transaction that is open at the end needs a decision, because its marker may have reached other partitions.

// allTopics returns the planned topics, and those that an interrupted run has created.
func (g *generator) allTopics() []*attachplan.Topic {
	topics := slices.Clone(g.attached)
	for _, d := range g.drafts {
		topics = append(topics, &d.Topic)
	}
	return topics
}

// endedInOrder reports whether all partitions have had an orderly end, and are attached up to it.
func (g *generator) endedInOrder(ctx context.Context) bool {
	sources := g.sourcesByID()
	for _, t := range g.allTopics() {
		saved := g.state.Topic(t.SourceID)
		if saved == nil {
			saved = &clusterstate.Topic{}
		}

		for _, p := range t.Partitions {
			end, ok := g.stored.FinalEnd(ctx, sources[t.SourceID], p.Number, int(saved.Replicas))
			if !saved.Untiered && (!ok || int64(end) != p.End) {
				return false
			}
		}
	}
	return true
}

// keepTransactions decides the transactions that are open at an orderly end. p is the last complete point, or nil.
func (g *generator) keepTransactions(ctx context.Context, p *clusterstate.Point) (err error) {
	g.plan.Cut = g.plan.Created
	g.keepsAll = true

	var undecided []string
	if p != nil && slices.ContainsFunc(g.allTopics(), hasAborts) && !g.isDrill() {
		end := g.pointAtEnd(p)
		undecided, err = g.applyCuts(ctx, end, g.partitionsToCut(end))
	}

	// A marker may be in a part that was not read, or in a topic that has continued after a deletion.
	hasAllMarkers := p != nil && g.coversSource()
	for _, d := range g.drafts {
		if hasAborts(&d.Topic) && (!hasAllMarkers || !d.source.Deleted.IsZero()) {
			undecided = append(undecided, d.Name)
		}
	}
	for _, topic := range undecided {
		g.topicShortfall(topic, "a transaction that is open at the end of the log is aborted, but may be committed in other partitions")
	}
	return err
}

// coversSource reports whether the attach has all of the source's topics that are not deleted.
func (g *generator) coversSource() bool {
	others := g.sourcesByID()
	for _, t := range g.allTopics() {
		delete(others, t.SourceID)
	}

	for id, t := range others {
		saved := g.state.Topic(id)
		isDeleted := !t.Deleted.IsZero() || (saved != nil && !saved.Deleted.IsZero())
		if !isDeleted && t.Name != catalog.RemoteLogMetadata {
			return false
		}
	}
	return true
}

func hasAborts(t *attachplan.Topic) bool {
	return slices.ContainsFunc(t.Partitions, func(p attachplan.Partition) bool { return len(p.Aborts) > 0 })
}

// pointAtEnd extends a point to the ends of the logs. The result has the guarantees that [txn.Cut] needs.
func (g *generator) pointAtEnd(p *clusterstate.Point) *clusterstate.Point {
	end := &clusterstate.Point{Logs: map[string][]clusterstate.Log{}, HasMargins: p.HasMargins}
	for _, t := range g.allTopics() {
		for _, part := range t.Partitions {
			then, _ := p.Log(t.SourceID, part.Number)
			from := min(max(then.ProgressEnd(), 0), part.End)
			end.Logs[t.SourceID] = append(end.Logs[t.SourceID], clusterstate.Log{End: part.End, Growth: part.End - from})
		}
	}
	return end
}
