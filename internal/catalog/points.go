package catalog

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Extent says how far a recovery has the log of one partition.
type Extent struct {
	TopicID   string
	Partition int32
	Name      string    // of the partition, such as "orders-0"
	End       uint64    // the offset after the last recovered record
	Deleted   time.Time // see [Topic.Deleted]

	lineage  kafka.Epochs // the leader epochs of the log
	gaps     []Finding
	unlinked []uint64 // as in [KafkaLog]
}

// Extent returns the extent of one of the topic's partitions. l is its log from a query with tails
// set, or nil if the store has none. A caller that recovers less than the whole log lowers End.
func (t Topic) Extent(number int32, l *Log) Extent {
	e := Extent{TopicID: t.ID, Partition: number, Name: t.PartitionName(number), Deleted: t.Deleted}
	if l != nil {
		e.End = max(l.Start, l.End())
		e.lineage = l.kafka.Epochs
		if l.kafka.includesRemoved {
			e.unlinked = l.kafka.unlinked
			e.gaps = slices.DeleteFunc(l.Findings(), func(f Finding) bool {
				beforeUnlinked := f.From == l.Start && slices.Contains(l.kafka.unlinked, f.To+1)
				return f.Kind != Gap || beforeUnlinked
			})
		}
	}
	return e
}

// PointChoice is the result of [Catalog.NewestCompletePoint].
type PointChoice struct {
	Point *clusterstate.Point // nil if no point is complete
	// HeldBackBy names a partition for which the next newer point is not complete, or the oldest
	// point if none is. Reason says why. Both are empty if no point was rejected, or if all topics
	// are deleted and Point is the last one before that.
	HeldBackBy, Reason string
	// LacksRecords is set if a point was rejected because the store lacks records that it needs.
	LacksRecords bool
	// Unusable is the error of the newest point that is damaged, in a later format, or encrypted with
	// a missing key. It is nil if the search has read no such point that is newer than Point.
	Unusable error
	// Next is the time of the first point after the requested time, or zero.
	Next time.Time
}

// clockSkew is how much the times of two machines are assumed to differ at most.
const clockSkew = time.Minute

// NewestCompletePoint returns the newest recovery point of a cluster up to whose ends the logs
// reach. With its group offsets, an application that writes only to these logs skips no record.
// logs must have every partition of their topics, including those that the store lacks.
//
// It lists the points, and reads the newest ones and a few of the others; see [pointSearch].
func (c *Catalog) NewestCompletePoint(ctx context.Context, cluster string, logs []Extent) (PointChoice, error) {
	if len(logs) == 0 {
		return PointChoice{}, nil
	}
	return c.CompletePointBefore(ctx, cluster, time.Time{}, logs)
}

// CompletePointBefore is like [Catalog.NewestCompletePoint], but ignores the points after a time,
// unless that is zero. Without logs, it returns the last point that it can read.
func (c *Catalog) CompletePointBefore(ctx context.Context, cluster string, at time.Time, logs []Extent) (PointChoice, error) {
	listed, err := c.Points(ctx, cluster)
	if err != nil {
		return PointChoice{}, err
	}
	s := &pointSearch{store: c.opt.Store, cluster: cluster, logs: logs}
	for i, stored := range slices.Backward(listed) {
		if !at.IsZero() && stored.Ended.After(at) {
			s.choice.Next = stored.Ended
			continue
		}
		deleted := slices.IndexFunc(logs, func(e Extent) bool {
			return !e.Deleted.IsZero() && stored.Ended.Sub(e.Deleted) > clockSkew
		})
		if deleted < 0 {
			s.points = listed[:i+1]
			break
		}
		s.choice.HeldBackBy = logs[deleted].Name
		s.choice.Reason = topicDeleted
	}
	err = s.run(ctx)
	exists := func(e Extent) bool { return e.Deleted.IsZero() }
	if s.choice.Point != nil && s.choice.Reason == topicDeleted && !slices.ContainsFunc(logs, exists) {
		s.choice.HeldBackBy = ""
		s.choice.Reason = ""
	}
	return s.choice, err
}

const (
	topicDeleted = "its topic was deleted"
	endUnread    = "its end offset could not be read from Kafka"
)

// lacks says why a point is not complete for the log, or returns "". existed is set if the point's
// state has the topic.
func (e Extent) lacks(p *clusterstate.Point, existed bool) string {
	logs, read := p.Logs[e.TopicID]
	switch {
	case !existed && !e.Deleted.IsZero():
		return topicDeleted
	case existed && !read, !existed && p.State.Failure(clusterstate.PartTopics) != nil:
		return endUnread
	case int(e.Partition) >= len(logs): // it was created later
		return ""
	}
	switch l := logs[e.Partition]; {
	case l.End == clusterstate.UnknownEnd:
		return endUnread
	case l.End == l.Start: // it had no records
	case e.End < uint64(l.End):
		return fmt.Sprintf("its log ends at offset %d, and the next point needs %d", e.End, l.End)
	case slices.ContainsFunc(e.gaps, func(f Finding) bool { return f.From < uint64(l.End) && uint64(l.End) <= f.To+1 }):
		return fmt.Sprintf("the store lacks the records before offset %d, at which the next point ends", l.End)
	case e.diverges(l):
		return fmt.Sprintf("an unclean leader election has replaced records before offset %d", l.End)
	}
	return ""
}

// diverges reports whether the log and the point's are on different sides of an unclean election.
//
// The records before the point's end have at most its epoch. A leader reports no high watermark
// below the start of its epoch, so the record at the end has at least that epoch. Without such a
// record, a lower epoch proves nothing: the partition may have been idle since a clean election.
func (e Extent) diverges(l clusterstate.Log) bool {
	if l.Epoch == kafka.NoEpoch {
		return false
	}
	end := uint64(l.End)
	next := e.lineage.At(end)
	if l.Epoch >= next && slices.Contains(e.unlinked, end) { // that epoch may have begun earlier
		return true
	}
	laterEpochBefore := e.lineage.At(end-1) > l.Epoch
	earlierEpochAfter := e.End > end && next != kafka.NoEpoch && next < l.Epoch
	return laterEpochBefore || earlierEpochAfter
}

// Replaced returns the offset from which on an unclean election may have replaced the records that
// the log had at a point, or had removed before it. ok is false if there was no such election.
func (e Extent) Replaced(p *clusterstate.Point) (from uint64, ok bool) {
	logs := p.Logs[e.TopicID]
	if int(e.Partition) >= len(logs) {
		return 0, false
	}
	l := logs[e.Partition]
	if l.End <= 0 || !e.diverges(l) {
		return 0, false
	}
	// Only the point's own epoch shows which records both logs have.
	i := slices.IndexFunc(e.lineage, func(one kafka.Epoch) bool { return one.Epoch == l.Epoch })
	if i < 0 || i+1 == len(e.lineage) || e.lineage[i+1].Start >= uint64(l.End) {
		return 0, true
	}
	return e.lineage[i+1].Start, true
}

// UnusedPoints lists the recovery points and the leases of the clusters that only the removed
// volumes have. They are of no use without these. With earlier, only the earlier volumes of their
// names are removed. ending are further clusters, whose points are listed unless a volume remains.
func (c *Catalog) UnusedPoints(ctx context.Context, removed []*Volume, earlier bool, ending ...string) (unused []objstore.Info, err error) {
	named := slices.Clone(ending)
	remains := map[string]bool{"": true}
	add := func(cluster string, goes bool) {
		if goes {
			ending = append(ending, cluster)
		} else {
			remains[cluster] = true
		}
	}
	for _, v := range c.Volumes() {
		if v.Clone() {
			continue
		}
		isRemoved := slices.Contains(removed, v)
		add(v.Cluster, isRemoved && !earlier)
		for _, b := range v.backups {
			left := slices.ContainsFunc(named, b.isFormer) // the volume stays, but not this index
			add(b.view.Load().Cluster, left || (isRemoved && (b.earlier || !earlier)))
		}
	}
	for _, cluster := range ending {
		if remains[cluster] {
			continue
		}
		remains[cluster] = true // so that it is listed once
		points, lease, err := clusterstate.ListPoints(ctx, c.opt.Store, c.opt.Prefix, cluster)
		if err != nil {
			return nil, err
		}
		for _, p := range points {
			unused = append(unused, p.Info)
		}
		if lease.Key != "" {
			unused = append(unused, lease)
		}
	}
	return unused, nil
}
