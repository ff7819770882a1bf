package topicreport

import (
	"context"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
)

// A recovery point records only the loss of most of a partition, because its writer knows little
// about the removed records. The history has their timestamps and sizes, so this file finds the other
// removals that retention does not explain.

// maxRemovals limits the removals of a topic that are searched for. An application may purge its
// topic in every interval.
const maxRemovals = 10

// span has the timestamps of the offsets from start to before next.
type span struct {
	start, next   uint64
	first, newest time.Time
}

// removedSpans returns those of a log's segments and tail in which Kafka has removed records.
func (p *Partition) removedSpans(l *catalog.Log) (spans []span) {
	tail := span{start: l.Next, next: l.End(), first: p.Oldest, newest: p.Newest}
	for _, s := range l.Segments {
		if s.Start >= p.removedBelow {
			return spans
		}
		if first, newest, known := s.Timestamps(); known {
			tail.first = time.UnixMicro(newest)
			spans = append(spans, span{s.Start, s.End + 1, time.UnixMicro(first), tail.first})
		}
	}
	return append(spans, tail)
}

// timeBefore estimates the timestamp of the removed record before an offset. It is exact at the end
// of a segment, and zero if the store lacks the record.
func (p *Partition) timeBefore(offset uint64) time.Time {
	for _, s := range p.removed {
		if s.start < offset && offset <= s.next {
			rest := float64(s.next-offset) / float64(s.next-s.start)
			return s.newest.Add(-time.Duration(rest * float64(s.newest.Sub(s.first))))
		}
	}
	return time.Time{}
}

// explains reports whether a retention may have left a partition with a range at a time. A tenth of
// each limit is a margin for the estimates.
func (p *Partition) explains(r clusterstate.Retention, l clusterstate.Log, at time.Time) bool {
	remaining := float64(l.End-l.Start) * float64(p.Bytes) / float64(max(p.Offsets, 1))
	mayBeFull := l.End == clusterstate.UnknownEnd || remaining >= 0.9*float64(r.Bytes)
	bySize := r.Bytes >= 0 && mayBeFull
	byAge := r.Age >= 0 && at.Sub(p.timeBefore(uint64(l.Start))) >= r.Age-r.Age/10
	return bySize || byAge
}

// removalSearch is the state of one call of findRemovals.
type removalSearch struct {
	recorded, found map[string][]clusterstate.Change // by topic id
}

// findRemovals returns the losses that are not among the recorded changes. Both are by topic id.
func findRemovals(ctx context.Context, line clusterstate.Timeline, topics []*Topic, recorded map[string][]clusterstate.Change) (map[string][]clusterstate.Change, error) {
	topics = slices.DeleteFunc(slices.Clone(topics), func(t *Topic) bool {
		purgedRegularly := clusterstate.IsRepartition(t.Name) ||
			slices.ContainsFunc(recorded[t.ID], clusterstate.Change.Recurs)
		return t.History.RemovedOffsets == 0 || purgedRegularly
	})
	s := removalSearch{recorded: recorded, found: map[string][]clusterstate.Change{}}
	return s.found, clusterstate.Search(ctx, line, topics, s.visit)
}

func (s removalSearch) visit(in clusterstate.Interval, topics []*Topic) (suspects []*Topic) {
	before, after := retentionsAt(in.From), retentionsAt(in.To)
	for _, t := range topics {
		_, exists := in.To.Logs[t.ID]
		old, knownBefore := before[t.ID]
		if in.From.Logs[t.ID] == nil { // the topic may have begun with any retention
			old = clusterstate.Retention{Age: -1, Bytes: -1}
		}
		// Unknown settings have the limits 0, which explain every loss.
		byOld, byNew := s.unexplained(in, t, old), s.unexplained(in, t, after[t.ID])
		switch {
		case len(s.found[t.ID]) == maxRemovals:
		case !exists && in.MayHave(t.ID, t.Deleted):
			suspects = append(suspects, t)
		case in.Adjacent && knownBefore && min(byOld, byNew) > 0:
			s.add(in, t, min(byOld, byNew))
		case max(byOld, byNew) > 0:
			suspects = append(suspects, t)
		}
	}
	return suspects
}

// unexplained returns how many stored offsets a topic has lost in an interval despite a retention.
func (s removalSearch) unexplained(in clusterstate.Interval, t *Topic, r clusterstate.Retention) (lost int64) {
	covers := func(c clusterstate.Change) bool {
		return c.Lost > 0 && !in.From.Ended.Before(c.Before) && in.From.Ended.Sub(c.Seen) < clusterstate.MergeWindow
	}
	covered := in.Adjacent && slices.ContainsFunc(s.recorded[t.ID], covers)
	for i := range t.Partitions {
		p := &t.Partitions[i]
		old, _ := in.From.Log(t.ID, p.Number)
		l, _ := in.To.Log(t.ID, p.Number)
		removed := l.Start - max(old.Start, int64(p.Start))
		recorded := covered && l.Start-old.Start > (old.End-old.Start)/2
		if removed > 0 && !recorded && !p.explains(r, l, in.To.Ended) {
			lost += removed
		}
	}
	return lost
}

// add records a loss between adjacent points, as a part of the recorded change of that time, if any.
func (s removalSearch) add(in clusterstate.Interval, t *Topic, lost int64) {
	for i, c := range s.recorded[t.ID] {
		if c.Before.Equal(in.From.Ended) {
			s.recorded[t.ID][i].Lost += lost
			return
		}
	}
	c := clusterstate.Change{Topic: t.Name, TopicID: t.ID, Before: in.From.Ended, Seen: in.To.Ended, Lost: lost}
	for _, l := range in.From.Logs[t.ID] {
		c.Had += max(0, l.End-l.Start)
	}
	s.found[t.ID] = append(s.found[t.ID], c)
}

// retentionsAt returns the retention of each topic whose settings and logs a point has, by id.
func retentionsAt(p *clusterstate.Point) map[string]clusterstate.Retention {
	all := map[string]clusterstate.Retention{}
	for _, t := range p.State.Topics {
		if t.Effective != nil && p.Logs[t.ID] != nil {
			all[t.ID] = t.Retention()
		}
	}
	return all
}
