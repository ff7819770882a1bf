package attach

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// pointScope has the topics for which a recovery point must be complete.
type pointScope struct {
	logs []catalog.Extent
	// ignored has the names of the selected topics that do not count.
	ignored []string
}

// add adds a topic. One of which the store has no partition is outside the backup, and does not count.
func (s *pointScope) add(t *attachplan.Topic, logs []catalog.Extent) {
	if !slices.ContainsFunc(t.Partitions, func(p attachplan.Partition) bool { return !p.Absent }) {
		s.ignored = append(s.ignored, t.Name)
		return
	}
	s.logs = append(s.logs, logs...)
}

func (s *pointScope) addDraft(d *draft) {
	if d.source.isUntiered() {
		s.ignored = append(s.ignored, d.Name)
		return
	}

	var logs []catalog.Extent
	for _, r := range d.logs {
		logs = append(logs, r.extent)
	}
	s.add(&d.Topic, logs)
}

// choosePoint returns the newest recovery point that is complete for the selected topics, and notes
// it in the plan. It returns nil if there is none, or if the plan needs none.
func (g *generator) choosePoint(ctx context.Context) (*clusterstate.Point, error) {
	if g.point != nil {
		return g.point, nil
	}
	planned := map[string]bool{}
	for _, d := range g.drafts {
		planned[d.SourceID] = true
	}
	hasOffsets := func(group clusterstate.Group) bool {
		return slices.ContainsFunc(group.Offsets, func(o clusterstate.Offset) bool { return planned[o.TopicID] })
	}
	hasGroups := !g.SkipGroups && slices.ContainsFunc(g.state.AllGroups(), hasOffsets)
	hasProgress := slices.ContainsFunc(g.drafts, func(d *draft) bool { return d.isProgress })
	hasTransactions := !g.SplitTransactions && slices.ContainsFunc(g.drafts, (*draft).hasTransactions)
	if !hasGroups && !hasProgress && !hasTransactions {
		return nil, nil
	}
	// A later run may attach the other topics, but it moves no offset. If no point is complete for
	// them, one for the planned topics is still better than the saved offsets.
	scope, choice, err := g.findPoint(ctx, g.otherExtents(planned))
	if err == nil && choice.Point == nil {
		scope, choice, err = g.findPoint(ctx, nil)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", g.Source.URL, err)
	}
	if choice.Unusable != nil {
		g.noteOffsets("a recovery point cannot be used: %v", choice.Unusable)
	}
	g.plan.RecoveryPoint = attachplan.RecoveryPoint{HeldBackBy: choice.HeldBackBy, Reason: choice.Reason}
	if choice.Point == nil {
		if hasGroups && choice.HeldBackBy != "" { // a store without points proves nothing
			g.shortfall("the groups' offsets may be ahead of the results in %s, for which no recovery point is complete", choice.HeldBackBy)
		}
		return nil, nil
	}
	g.plan.RecoveryPoint.Captured = choice.Point.OffsetsRead().UTC()
	g.noteAge(scope, choice.Point.OffsetsRead())
	g.noteUncovered(scope, choice.Point, hasGroups || hasProgress)
	return choice.Point, nil
}

// findPoint looks for a point for the planned topics, those of an interrupted run, and others.
func (g *generator) findPoint(ctx context.Context, others []catalog.Extent) (*pointScope, catalog.PointChoice, error) {
	scope := &pointScope{}
	for _, d := range g.drafts {
		scope.addDraft(d)
	}
	for _, t := range g.attached {
		if !g.cut.IsZero() { // their logs may end just before that point, which was complete for them
			break
		}
		logs, err := g.attachedExtents(ctx, t)
		if err != nil {
			return nil, catalog.PointChoice{}, err
		}
		scope.add(t, logs)
	}
	for _, p := range g.leftOut {
		if !slices.ContainsFunc(others, func(e catalog.Extent) bool { return catalog.TopicOf(e.Name) == g.sourceName(p.Topic) }) {
			scope.ignored = append(scope.ignored, p.Topic)
		}
	}
	if len(scope.logs) == 0 {
		return scope, catalog.PointChoice{}, nil
	}
	choice, err := g.catalog.CompletePointBefore(ctx, g.plan.Source.Cluster, cmp.Or(g.cut, g.before), slices.Concat(scope.logs, others))
	return scope, choice, err
}

// otherExtents returns the extents of the topics that another command may attach later. An application may
// have written its results there, so the point must be complete for them too.
func (g *generator) otherExtents(planned map[string]bool) (logs []catalog.Extent) {
	isOther := map[string]bool{}
	for _, t := range g.state.Topics {
		inTarget := g.cluster.TopicIDs[t.Name] == t.ID
		isOther[t.ID] = t.Deleted.IsZero() && !inTarget && !planned[t.ID]
	}

	for _, t := range g.topics {
		if isOther[t.ID] {
			logs = append(logs, g.stored.Timely(t)...)
		}
	}
	return logs
}

// attachedExtents returns the extents of a topic that an interrupted run has created. Its plan has
// no leader epochs, so they come from the store.
func (g *generator) attachedExtents(ctx context.Context, t *attachplan.Topic) ([]catalog.Extent, error) {
	topic := g.sourceOf(t)
	logs := make([]catalog.Extent, len(t.Partitions))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for i, p := range t.Partitions {
		group.Go(func() error {
			l, err := g.catalog.Log(ctx, catalog.ReadQuery{Partition: topic.Partition(p.Number)})
			if err != nil {
				return err
			}
			logs[i] = topic.Extent(p.Number, l)
			logs[i].End = uint64(p.End)
			return nil
		})
	}
	return logs, group.Wait()
}

// sourcesByID returns the topics of the source cluster.
func (g *generator) sourcesByID() map[string]catalog.Topic {
	byID := map[string]catalog.Topic{}
	for _, t := range g.topics {
		if t.Cluster == g.plan.Source.Cluster {
			byID[t.ID] = t
		}
	}
	return byID
}

// sourceOf returns the source of a topic that an interrupted run has created.
func (g *generator) sourceOf(t *attachplan.Topic) catalog.Topic {
	topic := catalog.Topic{Cluster: g.plan.Source.Cluster, ID: t.SourceID, Name: t.SourceName}
	if saved := g.state.Topic(t.SourceID); saved != nil {
		topic.Deleted = saved.Deleted
	}
	return topic
}

func (g *generator) noteOffsets(format string, args ...any) {
	g.plan.OffsetNotes = append(g.plan.OffsetNotes, fmt.Sprintf(format, args...))
}

// noteAge notes a point that is much older than the time to which the topics are recovered.
func (g *generator) noteAge(scope *pointScope, captured time.Time) {
	var end time.Time
	for _, e := range scope.logs {
		until := e.Deleted
		if until.IsZero() {
			until = g.state.Captured
		}
		if until.After(end) {
			end = until
		}
	}
	if !g.Until.IsZero() && g.Until.Before(end) {
		end = g.Until
	}
	if age := end.Sub(captured); age > clusterstate.AnnouncedLoss(g.state.Interval) {
		g.noteOffsets("the recovery point is %s older than the saved state of the topics, so consumers repeat that much work", age.Round(time.Minute))
	}
}

// noteUncovered reports the selected topics about which the point guarantees nothing. resumes is set if
// applications resume at the point.
func (g *generator) noteUncovered(scope *pointScope, p *clusterstate.Point, resumes bool) {
	if len(scope.ignored) > 0 {
		g.noteOffsets("the recovery point was chosen without regard to %s, so a pipeline that writes there may skip records",
			listSome(distinct(scope.ignored), ", "))
	}
	for _, d := range g.drafts {
		if resumes && d.isUncovered(p) && !slices.Contains(scope.ignored, d.Name) {
			g.topicShortfall(d.Name, "the recovery point does not have this topic, which may be older, so a pipeline that writes there may skip records")
		}
	}
}

// isUncovered reports whether a point lacks a topic that is not known to be newer. Kafka silently omits the
// topics that a client may not describe.
func (d *draft) isUncovered(p *clusterstate.Point) bool {
	isOlder := func(r resolved) bool { return r.Start < r.End && r.Oldest.Before(p.State.Captured) }
	_, isCovered := p.Logs[d.SourceID]
	return !isCovered && (d.source.saved == nil || slices.ContainsFunc(d.logs, isOlder))
}
