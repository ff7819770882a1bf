package clusterwatch

import (
	"context"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/format/clusterstate"
)

// The writer compares each point with the previous one. The point carries the list of changes on, so
// that a reader needs only the newest one.
const (
	// mergeWindow is how long a change takes further events. Each broker applies retention once in
	// five minutes.
	mergeWindow = 15 * time.Minute

	// These limit the size of a point and of the lease.
	maxChanges   = 1000
	maxAccidents = 20
)

// comparison finds the changes between two points.
type comparison struct {
	backup         *Backup
	previous, next *clusterstate.Point

	listed bool // stored is set, which happens only if it is needed
	stored []clusterstate.StoredPoint
	read   map[string]*clusterstate.Point // by key; nil for an unusable point
	last   map[string]int                 // the index of each topic's last change, by topic id
}

// addChanges sets the changes of a point that is about to be written. The error is the store's.
func (w *Watcher) addChanges(ctx context.Context, p *clusterstate.Point) (err error) {
	c := &comparison{backup: w.opt.Backup, previous: w.previous, next: p, read: map[string]*clusterstate.Point{}, last: map[string]int{}}
	if c.previous == nil || c.previous.State.Cluster != p.State.Cluster || w.progress.Load().Point.After(c.previous.State.Captured) {
		c.previous, err = c.pointSince(ctx, time.Time{})
	}
	if err != nil || c.previous == nil {
		return err
	}
	maxAge := max(minMaxAge, c.backup.History())
	p.Changes = slices.DeleteFunc(slices.Clone(c.previous.Changes), func(one clusterstate.Change) bool { return p.Ended.Sub(one.Seen) > maxAge })
	for i, one := range p.Changes {
		c.last[one.TopicID] = i
	}
	known := map[string]clusterstate.Topic{}
	for _, t := range c.previous.State.Topics {
		known[t.ID] = t
	}
	for _, t := range p.State.Topics {
		c.inheritStarts(t.ID)
		if old := known[t.ID]; old.Effective != nil && t.Effective != nil {
			if err := c.compareTopic(ctx, old, t); err != nil {
				return err
			}
		}
	}
	p.Changes = limitChanges(p.Changes)
	for i, one := range p.Changes {
		if one.Until.IsZero() || one.Until.After(p.Ended) {
			p.Changes[i].Until = one.Read.Add(c.backup.HistoryOf(one.Topic))
		}
	}
	return nil
}

// pointSince returns the oldest point of the cluster's series since a time, or the newest one if the
// time is zero. It returns nil if there is none, or if that point is unusable.
func (c *comparison) pointSince(ctx context.Context, since time.Time) (*clusterstate.Point, error) {
	if !c.listed {
		all, _, err := clusterstate.ListPoints(ctx, c.backup.Store, c.backup.Prefix, c.next.State.Cluster)
		if err != nil {
			return nil, err
		}
		c.stored = ofSeries(all, c.next.State)
		c.listed = true
	}
	i := len(c.stored) - 1
	if !since.IsZero() {
		i = sort.Search(len(c.stored), func(i int) bool { return !c.stored[i].Ended.Before(since) })
	}
	if i < 0 || i == len(c.stored) {
		return nil, nil
	}
	p, known := c.read[c.stored[i].Key]
	if known {
		return p, nil
	}
	p, err := clusterstate.ReadPoint(ctx, c.backup.Store, c.stored[i])
	if err != nil && !clusterstate.IsUnusable(err) {
		return nil, err
	}
	c.read[c.stored[i].Key] = p
	return p, nil
}

// inheritStarts replaces the log start offsets that could not be read by those of the previous point.
// The next point would otherwise show a loss.
func (c *comparison) inheritStarts(id string) {
	old, logs := c.previous.Logs[id], c.next.Logs[id]
	for i := range min(len(old), len(logs)) {
		if l := &logs[i]; l.Start == 0 && (l.End == clusterstate.UnknownEnd || old[i].Start <= l.End) {
			l.Start = old[i].Start
		}
	}
}

// compareTopic adds a topic's events to its last change, or to a new one. A setting that removes
// records always begins a change, and so does a loss unless it continues one: the undo needs the last
// point before them.
func (c *comparison) compareTopic(ctx context.Context, old, t clusterstate.Topic) error {
	change := c.compareSettings(old, t)
	last := &clusterstate.Change{}
	i, hasLast := c.last[t.ID]
	if hasLast {
		last = &c.next.Changes[i]
	}
	continues := !change.HasCause() && c.previous.Ended.Sub(last.Seen) < mergeWindow
	if err := c.addLosses(ctx, &change, t, change.HasCause() || continues && last.HasCause()); err != nil {
		return err
	}
	recurred := last.Recurs
	if logs := c.next.Logs[t.ID]; change.Lost > 0 && last.Lost > 0 && !change.HasCause() && !last.HasCause() {
		last.Recurs = recurred || uint(last.Witness) < uint(len(logs)) && logs[last.Witness].Start > last.Refilled
		change.Recurs = last.Recurs
	}
	switch {
	case change.Lost == 0 && change.Settings == nil:
	case continues && (change.Lost == 0 || last.Lost > 0 || last.HasCause()):
		last.Lost += change.Lost
		last.Settings = limitSettings(slices.Concat(last.Settings, change.Settings))
	case change.Recurs && recurred && last.Settings == nil: // only the latest purge is of interest
		*last = change
	default:
		c.next.Changes = append(c.next.Changes, change)
	}
	return nil
}

// addLosses adds the partitions that have lost most of their records, unless that is ordinary
// retention. tightened is set if a setting has just made Kafka remove more.
func (c *comparison) addLosses(ctx context.Context, change *clusterstate.Change, t clusterstate.Topic, tightened bool) (err error) {
	if strings.HasSuffix(t.Name, "-repartition") {
		return nil
	}
	old, logs := c.previous.Logs[t.ID], c.next.Logs[t.ID]
	for i := range min(len(old), len(logs)) {
		end := old[i].End
		if end == clusterstate.UnknownEnd && old[i].Start > 0 { // a start of 0 may never have been read
			end = logs[i].End
		}
		had, lost := end-old[i].Start, logs[i].Start-old[i].Start
		if had <= 0 || lost <= had/2 {
			continue
		}
		sudden := tightened
		if !sudden {
			sudden, err = c.exceedsRetention(ctx, t, i)
		}
		if err != nil {
			return err
		}
		if sudden {
			change.Lost += lost
			change.Witness = int32(i)
			change.Refilled = end + had/2
		}
	}
	return nil
}

// exceedsRetention reports whether a partition has lost records that its retention would have kept.
func (c *comparison) exceedsRetention(ctx context.Context, t clusterstate.Topic, number int) (bool, error) {
	l := c.next.Logs[t.ID][number]
	limit := retentionOf(t)
	// Retention by size leaves at least retention.bytes, and no offset takes more than a batch.
	remains := float64(l.End-l.Start) * float64(max(numberOf(t, "max.message.bytes"), 1<<20))
	if limit.Bytes >= 0 && remains >= float64(limit.Bytes) {
		return false, nil
	}
	if limit.Age < 0 {
		return true, nil
	}
	// A record's timestamp is somewhat earlier than its append, so a tenth of the age is a margin.
	young, err := c.pointSince(ctx, c.next.Ended.Add(limit.Age/10-limit.Age))
	if young == nil {
		return false, err
	}
	if logs := young.Logs[t.ID]; number < len(logs) {
		return logs[number].End != clusterstate.UnknownEnd && logs[number].End < l.Start, nil
	}
	return young.State.Failure(clusterstate.PartTopics) == nil, nil // the partition was created later
}

// limitChanges drops the oldest changes beyond the limit, and accidents last.
func limitChanges(changes []clusterstate.Change) []clusterstate.Change {
	slices.SortStableFunc(changes, func(a, b clusterstate.Change) int { return a.Seen.Compare(b.Seen) })
	excess := len(changes) - maxChanges
	changes = slices.DeleteFunc(changes, func(c clusterstate.Change) bool {
		if c.IsAccident() {
			return false
		}
		excess--
		return excess >= 0
	})
	return changes[max(0, len(changes)-maxChanges):]
}

// accidentsOf returns the newest accidents of a point's topics, and the number of further ones.
func accidentsOf(p *clusterstate.Point) (accidents []clusterstate.Change, more int) {
	exists := map[string]bool{}
	for _, t := range p.State.Topics {
		exists[t.ID] = true
	}
	for _, c := range slices.Backward(p.Changes) {
		if exists[c.TopicID] && c.IsReported(p.Ended) {
			c.Settings = nil
			accidents = append(accidents, c)
		}
	}
	n := min(len(accidents), maxAccidents)
	return accidents[:n], len(accidents) - n
}
