package catalog

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/human"
)

// The manifests only show what the mounts have seen. A recovery point has Kafka's own word, so the store is
// known to have a partition up to the time of a point whose end it reaches. A reader asks in one of two ways:
//
//   - For a time. It fails unless the log is complete, so also if that is unknown.
//   - For what the store has. It fails only if the store proves more than [clusterstate.AnnouncedLoss].
//
// With the default interval, points at each minute up to 12:00, and a store that reaches the one of 11:58:
//
//	the reader asks for        the result
//	the records before 11:57   complete
//	the records before 11:59   incomplete, until the store reaches the point of 12:00
//	the records before 12:01   unknown, until the next point arrives
//	what the store has         no failure, because the store reaches the point of 11:55
//
// Without a point, a log is complete up to the time of its newest record, or after an orderly end.

// verdict says whether a log has all records before a time. A log is complete only by evidence.
type verdict int

const (
	unknown verdict = iota
	incomplete
	complete
)

// Completeness says up to when the store has the committed records of a cluster.
type Completeness struct {
	catalog *Catalog
	// Newest is the last usable point. Due is the last one whose records the backup has promised to have by then.
	// Each is nil if there is none.
	Newest, Due *clusterstate.Point

	newestFirst []clusterstate.StoredPoint
	dueOffline  sync.Map // has a result of dueAt for each time at which a partition was last online

	until time.Time           // the time that the reader asks for, or zero
	after *clusterstate.Point // the first point that has all records before until, or nil

	// copyDelay is how long after its end the last point was stored, which is long in a later copy of the bucket.
	copyDelay time.Duration
	summaries sync.Map // has a result of summaryOf for each *Volume
}

// commitDelay is how much earlier than its commit a record's timestamp may be for a reader that asks for a time.
const commitDelay = 5 * time.Second

// Completeness reads the points of a cluster for a reader of the records before until, or of all records if that
// is zero.
func (c *Catalog) Completeness(ctx context.Context, cluster string, until time.Time) (*Completeness, error) {
	listed, err := c.Points(ctx, cluster)
	if err != nil {
		return nil, err
	}
	return c.completeness(ctx, listed, until)
}

func (c *Catalog) completeness(ctx context.Context, listed []clusterstate.StoredPoint, until time.Time) (_ *Completeness, err error) {
	k := &Completeness{catalog: c, until: until, newestFirst: slices.Clone(listed)}
	slices.Reverse(k.newestFirst)
	k.Newest, err = c.firstPoint(ctx, k.newestFirst, time.Time{})
	if k.Newest == nil {
		return k, err
	}

	last := k.newestFirst[0]
	k.copyDelay = max(0, last.Modified.Sub(last.Ended))
	k.Due, err = k.dueAt(ctx, earliest(k.Newest.Ended, c.opt.Now)) // a slow reader still has the logs of that time
	if err == nil && !until.IsZero() {
		k.after, err = c.firstPoint(ctx, listed, until.Add(commitDelay))
	}
	return k, err
}

// dueAt returns the last point whose records the backup has promised to have by a time, or nil.
func (k *Completeness) dueAt(ctx context.Context, at time.Time) (*clusterstate.Point, error) {
	isRecent := func(p clusterstate.StoredPoint) bool { return at.Sub(p.Ended) < k.AnnouncedLoss() }
	return k.catalog.firstPoint(ctx, slices.DeleteFunc(slices.Clone(k.newestFirst), isRecent), time.Time{})
}

// firstPoint returns the first usable one of some points that has begun after a time, or nil.
func (c *Catalog) firstPoint(ctx context.Context, listed []clusterstate.StoredPoint, after time.Time) (*clusterstate.Point, error) {
	for _, stored := range listed {
		if !stored.Ended.After(after) {
			continue
		}

		p, err := clusterstate.UsablePoints(c.opt.Store)(ctx, stored)
		if err != nil || (p != nil && p.State.Captured.After(after)) {
			return p, err
		}
	}
	return nil, nil
}

// AnnouncedLoss returns [clusterstate.AnnouncedLoss] for the cluster. Newest must not be nil.
func (k *Completeness) AnnouncedLoss() time.Duration {
	return clusterstate.AnnouncedLoss(k.Newest.State.Interval)
}

// Lacks says why a log fails the reader, or returns "". It judges only the ends of the log, whose findings
// have the gaps in between.
func (k *Completeness) Lacks(ctx context.Context, t Topic, l *Log) string {
	switch {
	case k.until.IsZero() && t.Clone != nil:
		return ""
	case k.until.IsZero():
		return cmp.Or(lacksAtDeletion(t, l), k.lacksUnannounced(ctx, t, l))
	}

	v, reason := k.judge(ctx, t, l)
	if v == unknown {
		return fmt.Sprintf("the store ends at offset %d, and is not known to have all records before %s, because %s",
			l.storedEnd(), human.Time(k.until), reason)
	}
	return reason
}

// judge says whether a log has all records before the requested time. The reason is "" if it has.
func (k *Completeness) judge(ctx context.Context, t Topic, l *Log) (_ verdict, reason string) {
	number := NumberOf(l.Name)
	has := func(p *clusterstate.Point) bool {
		then, exists := p.Log(l.TopicID, number)
		return exists && then.End != clusterstate.UnknownEnd
	}

	switch {
	case l.hasRecordSince(k.until):
		return complete, ""
	case t.Clone != nil || l.Layout != layout.Kafka:
		return unknown, "it has no later record"
	case k.after != nil && has(k.after):
		return completeUnless(k.lacksAt(k.after, l))
	case k.after != nil && has(k.Newest):
		return completeUnless(k.lacksAt(k.Newest, l))
	case lacksAtDeletion(t, l) != "":
		return incomplete, lacksAtDeletion(t, l)
	}

	// No later point has the partition, so the log must have ended. A killed broker's has not.
	switch v := k.unmountedBefore(k.until, []Topic{t}); {
	case v != nil:
		return unknown, fmt.Sprintf("volume %s was unmounted at %s, and Kafka may have run without tierfs since",
			v.Name, human.Time(k.lastWrite(v)))
	case k.HasEnded(ctx, t, l):
		return complete, ""
	case k.Newest == nil:
		return unknown, "it has neither a later record nor a recovery point; " +
			"the mounts write those with backup.enabled and kafka.bootstrap_servers"
	}
	return unknown, "no later recovery point has this partition; `tierfs status` on its brokers says why"
}

// HasEnded reports whether a log reaches its partition's [Completeness.FinalEnd].
func (k *Completeness) HasEnded(ctx context.Context, t Topic, l *Log) bool {
	factor := 1
	if k.Newest != nil && k.Newest.State.Topic(t.ID) != nil {
		factor = int(k.Newest.State.Topic(t.ID).Replicas)
	}
	end, ok := k.FinalEnd(ctx, t, NumberOf(l.Name), factor)
	return ok && l.storedEnd() >= end
}

func completeUnless(loss string) (verdict, string) {
	if loss != "" {
		return incomplete, loss
	}
	return complete, ""
}

// storedEnd returns the offset at which the store's copy of the log ends.
func (l *Log) storedEnd() uint64 { return max(l.Start, l.End()) }

// hasRecordSince reports whether the log is known to have a record at or after a time. It ignores a
// segment or a tail that begins with removed records.
func (l *Log) hasRecordSince(at time.Time) bool {
	isLater := func(s *Segment) bool { return s.Start >= l.Start && !time.UnixMicro(s.last).Before(at) }
	inTail := l.Tail != nil && l.Tail.From >= l.Start && !time.UnixMilli(l.Tail.MaxTimestamp).Before(at)
	return inTail || slices.ContainsFunc(l.Segments, isLater)
}

// lacksAtDeletion says how a deleted topic's log ends early, or returns "". No loss is announced for
// it, because its brokers were running.
func lacksAtDeletion(t Topic, l *Log) string {
	if t.Deleted.IsZero() || l.storedEnd() >= l.Watermark {
		return ""
	}
	return fmt.Sprintf("the store ends at offset %d, but the log had reached %d when the topic was deleted; "+
		"the mounts upload the rest within a minute of the deletion, or never", l.storedEnd(), l.Watermark)
}

// MayComplete reports whether a log is not complete up to the requested time, and has a mount that
// can change that.
func (k *Completeness) MayComplete(ctx context.Context, t Topic, l *Log) bool {
	v, _ := k.judge(ctx, t, l)
	return v != complete && !t.IsUnmounted()
}

// lacksUnannounced says how the store proves a larger loss than announced, or returns "".
func (k *Completeness) lacksUnannounced(ctx context.Context, t Topic, l *Log) string {
	if k.Newest == nil {
		return ""
	}
	if text := k.lacksDue(ctx, l); text != "" {
		return text
	}
	return k.lacksByMounts(ctx, t, l.Name)
}

// lacksDue compares a log with Due. The cluster writes further points after it has lost a partition's last
// replica, so the promise for such a partition counts from the last point that has its end.
func (k *Completeness) lacksDue(ctx context.Context, l *Log) string {
	last, isOffline := k.Newest.LastKnown[fmt.Sprint(l.TopicID, "-", NumberOf(l.Name))]
	if !isOffline || k.Due == nil || last.Ended.After(k.Due.Ended) {
		return k.lacksAt(k.Due, l)
	}

	read, _ := k.dueOffline.LoadOrStore(last.Ended, sync.OnceValues(func() (*clusterstate.Point, error) { return k.dueAt(ctx, last.Ended) }))
	due, err := read.(func() (*clusterstate.Point, error))()
	if err != nil {
		return "the recovery points from before the partition went offline cannot be read: " + human.OneLine(err)
	}
	return k.lacksAt(due, l)
}

// lacksAt compares a log with a point, which may be nil.
func (k *Completeness) lacksAt(p *clusterstate.Point, l *Log) string {
	if p == nil {
		return ""
	}
	number := NumberOf(l.Name)
	then, existed := p.Log(l.TopicID, number)
	now, exists := k.Newest.Log(l.TopicID, number)
	if !existed || then.End == clusterstate.UnknownEnd || (!exists && k.until.IsZero()) {
		return ""
	}
	if !exists {
		now.End = clusterstate.UnknownEnd
	}

	// An unclean election may have lowered the end since. Without a leader, Kafka has reported nothing new.
	start, end := uint64(max(then.Start, now.Start)), uint64(then.End)
	if now.End != clusterstate.UnknownEnd {
		end = min(end, uint64(now.End))
	}
	if start >= end {
		return ""
	}

	at := p.Ended.UTC().Format(time.RFC3339)
	mayBeginLater := l.Compacted || l.Kafka().RemoteStart != nil || now.End == clusterstate.UnknownEnd || p != k.Due
	switch {
	case l.storedEnd() < end:
		return fmt.Sprintf("the store ends at offset %d, but Kafka had committed up to %d by %s; "+
			"`tierfs status` on its brokers says why", l.storedEnd(), end, at)
	case l.Start > start && !mayBeginLater && l.Kafka().allStartedAbove(start, p.State.Captured):
		return fmt.Sprintf("the store begins at offset %d, but Kafka still had the records from %d on at %s", l.Start, start, at)
	}
	return ""
}

// Timely returns the extents of a topic's partitions according to the tail indexes alone, so it sends no request. It
// omits those that lag by more than the announced loss, which no reader takes for complete, and those without a backup.
func (k *Completeness) Timely(t Topic) (logs []Extent) {
	for _, number := range t.Partitions {
		e := t.Extent(number, nil)
		entries := t.indexEntries(number)
		for _, p := range entries {
			e.End = max(e.End, p.Start, p.Uploaded)
			if len(p.Pieces) > 0 {
				e.End = max(e.End, p.Pieces[len(p.Pieces)-1].Next)
			}
		}

		isLate := k.Due != nil && e.lacks(k.Due, k.Due.Logs[t.ID] != nil) != ""
		if len(entries) > 0 && !isLate {
			logs = append(logs, e)
		}
	}
	return logs
}

// Lag returns how much earlier than a time a point is, or 0 if that is within the announced loss. The zero time
// stands for the last one at which the topics' brokers are known to have run.
func (k *Completeness) Lag(ctx context.Context, p *clusterstate.Point, asked time.Time, topics []Topic) time.Duration {
	announced := clusterstate.AnnouncedLoss(p.State.Interval)
	if lag := asked.Sub(p.Ended); lag > announced && k.unmountedBefore(asked, topics) != nil {
		return lag
	}

	// Most calls end here, without a request.
	if k.servedUntil(asked, topics, func(*Volume) time.Time { return time.Time{} }).Sub(p.Ended) <= announced {
		return 0
	}

	lag := k.servedUntil(asked, topics, k.brokerStopped(ctx)).Sub(p.Ended)
	if lag <= announced {
		return 0
	}
	return lag
}

// servedUntil returns up to when a broker may have served one of the topics, at most until the time asked. If that
// is zero, only the volumes' writes to the store count. stopped returns when a volume's broker has stopped, or zero.
func (k *Completeness) servedUntil(asked time.Time, topics []Topic, stopped func(*Volume) time.Time) (last time.Time) {
	for _, t := range topics {
		var until time.Time
		if k.Newest != nil && k.Newest.Logs[t.ID] != nil {
			until = k.Newest.Ended
		}

		for _, v := range t.Volumes {
			switch {
			case !t.hasReplicaOn(v):
				until = latest(until, v.lastIndexed(true))
			case asked.IsZero() || v.Unmounted:
				until = latest(until, earliest(k.lastWrite(v), stopped(v)))
			default:
				until = latest(until, earliest(asked, stopped(v)))
			}
		}
		last = latest(last, earliest(until, t.Deleted, asked))
	}
	return last
}

// unmountedBefore returns a volume with one of the topics that was unmounted before a time, or nil. The
// unmount may have handed its directory back to the broker, whose later records no mount has seen.
func (k *Completeness) unmountedBefore(at time.Time, topics []Topic) *Volume {
	for _, t := range topics {
		for _, v := range t.Volumes {
			if v.Unmounted && t.hasReplicaOn(v) && k.lastWrite(v).Before(earliest(at, t.Deleted)) {
				return v
			}
		}
	}
	return nil
}

func (t Topic) hasReplicaOn(v *Volume) bool {
	return slices.ContainsFunc(t.Partitions, func(number int32) bool { return t.replicaOn(v, t.PartitionName(number)) != nil })
}

// lastWrite returns when a volume last wrote to the store. A heartbeat has only the store's time.
func (k *Completeness) lastWrite(v *Volume) time.Time {
	return latest(v.Seen.Add(-k.copyDelay), v.lastIndexed(false))
}

// lastIndexed returns when the volume, or else an earlier one of its name, last wrote its tail index, or zero.
func (v *Volume) lastIndexed(earlier bool) (last time.Time) {
	for _, b := range v.backups {
		if b.earlier == earlier {
			last = latest(last, b.view.Load().at.date())
		}
	}
	return last
}

// earliest lowers a time to each of the limits that is not zero.
func earliest(t time.Time, limits ...time.Time) time.Time {
	for _, limit := range limits {
		if !limit.IsZero() && limit.Before(t) {
			t = limit
		}
	}
	return t
}
