package attach

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachdir"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// With --at, one recovery point decides everything: which topics exist, where their logs begin and
// end, and their settings, group offsets and ACLs.

// errNoCompletePoint begins the error for a time before which all points lack records.
var errNoCompletePoint = errors.New("no recovery point")

// returnToPoint makes the last complete point before --at the source, and returns its topics by name.
func (g *generator) returnToPoint(ctx context.Context, topics []catalog.Topic) (map[string][]*candidate, error) {
	cluster := g.plan.Source.Cluster
	last, err := g.catalog.CompletePointBefore(ctx, cluster, g.At, nil)
	if err != nil {
		return nil, err
	}
	if last.Point == nil {
		return nil, g.noPoint(last)
	}
	wanted := candidatesAt(topics, last.Point)
	maps.DeleteFunc(wanted, func(name string, all []*candidate) bool { return !g.matches(name) || all[0].isUntiered() })
	logs, err := g.keptExtents(ctx, wanted)
	if err != nil {
		return nil, err
	}
	choice, err := g.catalog.CompletePointBefore(ctx, cluster, cmp.Or(g.before, g.At), logs)
	if err != nil {
		return nil, err
	}
	choice.Next = last.Next
	if choice.Point == nil && !g.before.IsZero() {
		return nil, errTooEarly
	}
	if choice.Point == nil && !g.AcceptLoss {
		return nil, fmt.Errorf("%w before --at %s is complete, because of %s: %s; leave that topic out, or attach what the store has with --accept-loss",
			errNoCompletePoint, g.AtText, choice.HeldBackBy, choice.Reason)
	} else if choice.Point == nil {
		g.note("no recovery point is complete, so records may be missing, and a pipeline may skip records")
		choice = last
	}
	g.replaced = replacedAt(choice.Point, logs)
	g.point = choice.Point
	g.state = choice.Point.State
	byName := candidatesAt(topics, g.point)
	absent := slices.DeleteFunc(slices.Sorted(maps.Keys(wanted)), func(name string) bool { return byName[name] != nil })
	g.notePointAt(choice, absent)
	if err := g.checkHidden(ctx, topics); err != nil {
		return nil, err
	}

	if lag := g.lagOf(ctx, choice, wanted, logs); lag > 0 {
		g.shortfall("the last complete recovery point is from %s, which is %s before --at %s", human.Time(g.plan.At), lag.Round(time.Second), g.AtText)
		return byName, nil
	}
	g.checkEnded(ctx, last, logs)
	return byName, g.noteSkippedLoss(ctx, choice, wanted)
}

// checkHidden reports the selected topics that the mounts have never seen in Kafka. Only their absence from
// a point that could have had them would show that they were created later.
func (g *generator) checkHidden(ctx context.Context, topics []catalog.Topic) error {
	saved, _, err := g.catalog.ClusterState(ctx, g.plan.Source.Cluster)
	if saved == nil {
		return err
	}

	var names []string
	for _, t := range topics {
		exists := t.Cluster == saved.Cluster && t.Deleted.IsZero()
		isKnown := saved.Topic(t.ID) != nil || g.state.TopicNamed(t.Name) != nil
		if exists && !isKnown && g.matches(t.Name) && t.Name != catalog.RemoteLogMetadata {
			names = append(names, t.Name)
		}
	}
	if len(names) > 0 {
		g.shortfall("neither the recovery point nor the saved cluster state has %s, which may have existed then; the same command without --at selects it",
			listSome(distinct(names), ", "))
	}
	return nil
}

// lagOf returns [catalog.Completeness.Lag] of the point for --at.
func (g *generator) lagOf(ctx context.Context, choice catalog.PointChoice, wanted map[string][]*candidate, logs []catalog.Extent) time.Duration {
	continues := func(e catalog.Extent) bool {
		then, _ := choice.Point.Log(e.TopicID, e.Partition)
		return int64(e.End) > then.End
	}
	if g.At.IsZero() && choice.HeldBackBy == "" && !slices.ContainsFunc(logs, continues) { // the store knows of no later record
		return 0
	}

	var topics []catalog.Topic
	for _, all := range wanted {
		topics = append(topics, all[0].Topic)
	}
	return g.stored.Lag(ctx, choice.Point, g.At, topics)
}

// checkEnded reports the logs that continue after the point, and have ended before --at. No loss is announced
// for them. last is the last point before --at, complete or not.
func (g *generator) checkEnded(ctx context.Context, last catalog.PointChoice, logs []catalog.Extent) {
	follows := func(t time.Time) bool { return g.At.IsZero() || g.At.After(t) }
	byID := g.sourcesByID()
	hasEnded := func(t catalog.Topic, number int32) bool {
		if !t.Deleted.IsZero() {
			return follows(t.Deleted)
		}
		if then, _ := last.Point.Log(t.ID, number); !last.Next.IsZero() && then.End != clusterstate.UnknownEnd {
			return false
		}
		_, isFinal := g.stored.FinalEnd(ctx, t, number, 1)
		return isFinal || t.IsUnmounted()
	}

	var names []string
	for _, e := range logs {
		then, _ := g.point.Log(e.TopicID, e.Partition)
		if follows(g.point.Ended) && int64(e.End) > max(then.End-then.Margin, 0) && hasEnded(byID[e.TopicID], e.Partition) {
			names = append(names, byID[e.TopicID].Name)
		}
	}
	if len(names) > 0 {
		g.shortfall("the last records of %s follow the recovery point of %s, and are left out; the same command without --at has them",
			listSome(distinct(names), ", "), human.Time(g.plan.At))
	}
}

// noteSkippedLoss reports a point that was chosen because the store has lost records of the following
// ones. A complete point after --at shows that the backup is not merely behind.
func (g *generator) noteSkippedLoss(ctx context.Context, choice catalog.PointChoice, byName map[string][]*candidate) error {
	if !choice.LacksRecords || choice.Next.IsZero() {
		return nil
	}

	// The later points are on the logs' current lineage, not on that of the chosen point.
	current := map[string][]*candidate{}
	for name, all := range byName {
		c := *all[0]
		c.logs = nil
		current[name] = []*candidate{&c}
	}
	logs, err := g.keptExtents(ctx, current)
	if err != nil {
		return err
	}

	newest, err := g.catalog.NewestCompletePoint(ctx, g.plan.Source.Cluster, logs)
	if err == nil && newest.Point != nil && newest.Point.Ended.After(g.At) {
		g.shortfall("records that were committed between the recovery point of %s and --at are lost", human.Time(g.plan.At))
	}
	return err
}

func replacedAt(p *clusterstate.Point, logs []catalog.Extent) map[string]uint64 {
	replaced := map[string]uint64{}
	for _, e := range logs {
		if from, ok := e.Replaced(p); ok {
			replaced[e.Name] = from
		}
	}
	return replaced
}

func (g *generator) noPoint(c catalog.PointChoice) error {
	switch {
	case c.Unusable != nil:
		return fmt.Errorf("no recovery point before --at %s can be used: %w", g.AtText, c.Unusable)
	case !c.Next.IsZero():
		return fmt.Errorf("--at %s is before the oldest recovery point, which is from %s", g.AtText, human.Time(c.Next.Add(time.Second)))
	}
	return errors.New("--at needs recovery points, which the mounts write with kafka.bootstrap_servers, and the store has none; " +
		"--include-removed with --until works without them")
}

// notePointAt records the point in the plan. later has the selected topics that were created after it.
func (g *generator) notePointAt(choice catalog.PointChoice, later []string) {
	g.plan.At = choice.Point.Ended.UTC()
	g.plan.RecoveryPoint = attachplan.RecoveryPoint{Captured: choice.Point.OffsetsRead().UTC(), HeldBackBy: choice.HeldBackBy, Reason: choice.Reason}
	if choice.Unusable != nil {
		g.note("a later recovery point cannot be used: %v", choice.Unusable)
	}
	for _, c := range choice.Point.Changes {
		if c.IsAccident() && g.matches(c.Topic) && g.state.Topic(c.TopicID) != nil {
			g.note("before this recovery point, %s; --at %s is before that", c, c.Before.UTC().Format(time.RFC3339Nano))
		}
	}
	if len(later) > 0 {
		g.shortfall("%s did not exist yet at the last complete recovery point", listSome(later, ", "))
	}
}

// candidatesAt returns the topics that existed at a point, with the partitions that they had.
func candidatesAt(topics []catalog.Topic, p *clusterstate.Point) map[string][]*candidate {
	byName := candidates(topics, p.State.Cluster, p.State)
	for name, all := range byName {
		i := slices.IndexFunc(all, func(c *candidate) bool { return c.saved != nil })
		if i < 0 {
			delete(byName, name)
			continue
		}
		c := all[i]
		c.Deleted = time.Time{}
		c.logs = p.KnownLogs(c.ID)
		c.Partitions = slices.DeleteFunc(slices.Clone(c.Partitions), func(number int32) bool {
			return number >= c.saved.Partitions
		})
		byName[name] = []*candidate{c}
	}
	return byName
}

// keptExtents returns how far the store has the partitions of some topics, with their history. A topic
// of which it has no partition is outside the backup.
func (g *generator) keptExtents(ctx context.Context, byName map[string][]*candidate) ([]catalog.Extent, error) {
	var logs []catalog.Extent
	var topics []*candidate
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		c := byName[name][0]
		for number := int32(0); len(c.Partitions) > 0 && number < c.partitionCount(); number++ {
			logs = append(logs, c.Extent(number, nil))
			topics = append(topics, c)
		}
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for i, c := range topics {
		group.Go(func() error {
			q := c.logQuery(logs[i].Partition)
			q.IncludeRemoved = true
			l, err := g.catalog.Log(ctx, q)
			if err == nil && l.End() <= l.Start && !l.Compacted {
				logs[i], err = g.lowerExtent(ctx, c, c.Extent(logs[i].Partition, l))
				return err
			}
			logs[i] = c.Extent(logs[i].Partition, l)
			if err != nil || !l.Compacted {
				return err
			}
			// A gap ends the oldest version of a compacted log, and a later point may not need that version.
			l, err = g.catalog.Log(ctx, c.logQuery(logs[i].Partition))
			if current := c.Extent(logs[i].Partition, l); current.End > logs[i].End {
				logs[i] = current
			}
			return err
		})
	}
	return logs, group.Wait()
}

// offsetsAtPoint returns a partition's log start and end offsets at the point. ok is false, and both
// are 0, if no point has them.
func (g *generator) offsetsAtPoint(c *candidate, number int32) (start, end uint64, ok bool) {
	if g.point == nil {
		return 0, 0, false
	}
	logs := g.point.Logs[c.ID]
	if int(number) >= len(logs) || logs[number].End == clusterstate.UnknownEnd {
		return 0, 0, false
	}
	return uint64(logs[number].Start), uint64(logs[number].End), true
}

// readLogAt returns what the store has of a partition's range at the point.
func (g *generator) readLogAt(ctx context.Context, c *candidate, number int32) (r resolved, err error) {
	start, end, ok := g.offsetsAtPoint(c, number)
	if !ok {
		return resolved{cut: true, Range: attachdir.Range{Losses: []string{"the recovery point does not have the offsets of this partition"}}}, nil
	}
	var replaced []string
	if from, ok := g.firstReplaced(c.PartitionName(number), start, end); ok {
		replaced = []string{fmt.Sprintf("offsets %d to %d are missing: an unclean leader election may have replaced them", from, end-1)}
		if from == 0 || from == start {
			return resolved{cut: true, Range: attachdir.Range{Start: start, First: start, End: start, Losses: replaced}}, nil
		}
		start = min(start, from)
		end = from
	}
	r, err = g.readRange(ctx, c, number, start, end)
	// The history ends at the beginning of a log first, and the later records are still of use.
	if gap := r.leadingGap; err == nil && gap.Kind != "" && gap.To+1 < end {
		r, err = g.readRange(ctx, c, number, gap.To+1, end)
		r.Losses = slices.Insert(r.Losses, 0, gap.Text)
	}
	if r.End < end && len(r.Losses) == 0 {
		r.Losses = append(r.Losses, fmt.Sprintf("the store lacks the offsets %d to %d", r.End, end-1))
	}
	if r.cleaned && c.saved.Effective != nil && !strings.Contains(c.saved.Effective[cleanupPolicy], "compact") {
		r.Losses = append(r.Losses, "the topic was not compacted at --at, but the store has only compacted versions of this log")
	}
	r.Losses = append(r.Losses, replaced...)
	r.cut = true
	return r, err
}

// firstReplaced returns the first wanted offset of a partition that an unclean election may have
// replaced since the point. start and end are the partition's offsets at the point.
func (g *generator) firstReplaced(name string, start, end uint64) (from uint64, ok bool) {
	from, ok = g.replaced[name]
	if start == end { // the point has only removed records
		return from, ok && g.IncludeRemoved
	}
	return max(start, from), ok
}

// readRange returns what the store has of the offsets from start to before end.
func (g *generator) readRange(ctx context.Context, c *candidate, number int32, start, end uint64) (resolved, error) {
	empty := resolved{Range: attachdir.Range{Start: end, First: end, End: end}}
	wasEmpty := start == end && !g.IncludeRemoved
	if end == 0 || wasEmpty {
		return empty, nil
	}
	q := c.logQuery(number)
	q.IncludeRemoved = true
	q.End = end
	var earlier []string
	if g.IncludeRemoved {
		r, err := g.query(ctx, c, number, q)
		if err != nil || (r.Start <= start && r.End >= start) {
			return r, err
		}
		if r.Start < start { // a gap must not cost the point's own records
			earlier = r.Losses
		}
	}
	r := empty
	var err error
	if start < end {
		q.Start = &start
		r, err = g.query(ctx, c, number, q)
	}
	r.Losses = distinct(slices.Concat(earlier, r.Losses))
	return r, err
}
