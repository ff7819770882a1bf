package catalog

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/human"
)

// The manifests only show what the mounts have seen. A recovery point has Kafka's own word, so the store is
// known to have a partition up to the time of a point whose end it reaches. A reader asks in one of two ways:
//
//   - For a time. The store must be known to be complete up to then.
//   - For what the store has. That fails only if a point proves more than [clusterstate.AnnouncedLoss].
//
// With the default interval, points at each minute up to 12:00, and a store that reaches the one of 11:58:
//
//	the reader asks for        the result
//	the records before 11:57   complete
//	the records before 11:59   incomplete, until the store reaches the point of 12:00
//	what the store has         complete, because the store reaches the point of 11:55
//
// A store without points proves nothing, and so fails no reader.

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

// Lacks says which of the requested records a log may lack at its ends, or returns "". The log's findings have the
// gaps in between. The caller does not ask if the log has a record at or after the requested time.
func (k *Completeness) Lacks(ctx context.Context, t Topic, l *Log) string {
	if t.Clone != nil {
		return ""
	}

	hasEnd := func(p *clusterstate.Point) bool {
		then, _ := p.Log(l.TopicID, NumberOf(l.Name))
		return then.End != clusterstate.UnknownEnd
	}

	// No loss is announced for a deleted topic, because its brokers were running. A point after the requested time
	// shows that the lost records are later ones.
	endsEarly := !t.Deleted.IsZero() && max(l.Start, l.End()) < l.Watermark
	pointDecides := k.after != nil && k.after.Logs[l.TopicID] != nil && hasEnd(k.after)
	if endsEarly && !pointDecides {
		return fmt.Sprintf("the store ends at offset %d, but the log had reached %d when the topic was deleted; "+
			"the mounts upload the rest within a minute of the deletion, or never", max(l.Start, l.End()), l.Watermark)
	}

	if k.Newest == nil {
		return ""
	}
	if k.until.IsZero() {
		return k.lacksUnannounced(ctx, t, l)
	}

	switch {
	case k.after == nil:
	case hasEnd(k.after):
		return k.lacksAt(k.after, l)
	case hasEnd(k.Newest):
		return k.lacksAt(k.Newest, l)
	}

	// Once the brokers have stopped, no later point can arrive.
	deadline := k.until.Add(k.AnnouncedLoss())
	servedUntil := k.servedUntil(deadline, []Topic{t}, k.brokerStopped(ctx))
	hasStopped := servedUntil.Before(deadline) && earliest(servedUntil, k.until).Sub(k.Newest.Ended) <= k.AnnouncedLoss()
	if hasStopped {
		return k.lacksUnannounced(ctx, t, l)
	}
	return fmt.Sprintf("the store is not known to have all records before %s, because no later recovery point has this partition; "+
		"`tierfs status` on its brokers says why", human.Time(k.until))
}

// lacksUnannounced says how the store proves a larger loss than announced, or returns "".
func (k *Completeness) lacksUnannounced(ctx context.Context, t Topic, l *Log) string {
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
	if !existed || !exists || then.End == clusterstate.UnknownEnd {
		return ""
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
	storedEnd := max(l.Start, l.End())
	mayBeginLater := l.Compacted || l.Kafka().RemoteStart != nil || now.End == clusterstate.UnknownEnd || p != k.Due
	switch {
	case storedEnd < end:
		return fmt.Sprintf("the store ends at offset %d, but Kafka had committed up to %d by %s; "+
			"`tierfs status` on its brokers says why", storedEnd, end, at)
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
	// Most calls end here, without a request.
	announced := clusterstate.AnnouncedLoss(p.State.Interval)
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
			isReplica := func(number int32) bool { return t.replicaOn(v, t.PartitionName(number)) != nil }
			switch {
			case !slices.ContainsFunc(t.Partitions, isReplica):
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
