package clusterwatch

import (
	"context"
	"slices"
	"sort"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// The writer compares each point with the previous one. The point carries the list of changes on, so
// that a reader needs only the newest one.
const (
	mergeWindow = clusterstate.MergeWindow

	// These limit the size of a point and of the lease.
	maxChanges   = 1000
	maxAccidents = 20
)

// comparison finds the changes between two points.
type comparison struct {
	backup         *Backup
	previous, next *clusterstate.Point
	current        *clusterstate.State            // has later group offsets than next while a transaction is open
	last           map[string]int                 // the index of each topic's last change, by topic id
	causes         map[string]clusterstate.Change // each topic's last change that has tightened its retention

	listed bool // stored is set, which happens only if it is needed
	stored []clusterstate.StoredPoint
	read   map[string]*clusterstate.Point // by key; nil for an unusable point
	err    error                          // of the store; no further point is read after it
}

// addChanges sets the changes of a point that is about to be written. The point matters more than its
// changes, so addChanges fails only if the store returns an error for the previous point in time.
func (w *Watcher) addChanges(ctx context.Context, p *clusterstate.Point) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout/2)
	defer cancel()
	c := &comparison{
		backup: w.opt.Backup, previous: w.previous, next: p, current: w.state,
		last: map[string]int{}, causes: map[string]clusterstate.Change{}, read: map[string]*clusterstate.Point{},
	}
	if c.previous == nil || c.previous.State.Cluster != p.State.Cluster ||
		w.progress.Load().Point.After(c.previous.State.Captured) {
		c.previous = c.pointSince(ctx, time.Time{})
	}
	if c.previous != nil {
		c.run(ctx)
		c.verifyAccidents(ctx)
	} else if ctx.Err() == nil {
		return c.err
	}
	if c.err != nil {
		w.opt.Log.Warn("cannot read the earlier recovery points; a loss of records may not be reported", "err", c.err)
	}
	return nil
}

func (c *comparison) run(ctx context.Context) {
	p := c.next
	maxAge := max(minMaxAge, c.backup.History())
	p.Changes = slices.DeleteFunc(slices.Clone(c.previous.Changes), func(one clusterstate.Change) bool {
		return p.Ended.Sub(one.Seen) > maxAge
	})
	for i, one := range p.Changes {
		if !one.Truncated { // a truncation takes no further events
			c.last[one.TopicID] = i
		}
		if !one.Compacts && slices.Contains(one.Settings, one.Cause) {
			c.causes[one.TopicID] = one
		}
	}
	known := map[string]clusterstate.Topic{}
	for _, t := range c.previous.State.Topics {
		known[t.ID] = t
	}
	p.LastKnown = map[string]clusterstate.DatedLog{}
	for _, t := range p.State.Topics {
		c.inheritStarts(t.ID)
		c.compareEnds(t)
		if old := known[t.ID]; old.Effective != nil && t.Effective != nil {
			c.compareTopic(ctx, old, t)
		}
	}
	p.Changes = limitChanges(p.Changes)
	for i, one := range p.Changes {
		if one.Until.IsZero() || one.Until.After(p.Ended) {
			p.Changes[i].Until = one.Read.Add(c.backup.HistoryOf(one.Topic))
		}
	}
}

// pointSince returns the oldest point of the cluster's series since a time, or the newest one if the
// time is zero. It returns nil if there is none, or if that point cannot be read.
func (c *comparison) pointSince(ctx context.Context, since time.Time) *clusterstate.Point {
	if !c.listed {
		c.stored, _, c.err = clusterstate.ListPoints(ctx, c.backup.Store, c.backup.Prefix, c.next.State.Cluster)
		c.stored = ofSeries(c.stored, c.next.State)
		c.listed = true
	}
	i := len(c.stored) - 1
	if !since.IsZero() {
		since = since.Truncate(time.Millisecond) // as the times in the keys
		i = sort.Search(len(c.stored), func(i int) bool { return !c.stored[i].Ended.Before(since) })
	}
	if i < 0 || i == len(c.stored) {
		return nil
	}
	key := c.stored[i].Key
	if _, known := c.read[key]; !known && c.err == nil {
		p, err := clusterstate.ReadPoint(ctx, c.backup.Store, c.stored[i])
		if err != nil && !clusterstate.IsUnusable(err) {
			c.err = err
		}
		c.read[key] = p
	}
	return c.read[key]
}

// endAt returns the end of a partition at the oldest point since a time. It returns 0 if the
// partition was created later, and false if the end is unknown.
func (c *comparison) endAt(ctx context.Context, since time.Time, id string, number int) (int64, bool) {
	p := c.pointSince(ctx, since)
	if p == nil {
		return 0, false
	}
	if logs := p.Logs[id]; number < len(logs) {
		return logs[number].End, logs[number].End != clusterstate.UnknownEnd
	}
	return 0, p.State.Failure(clusterstate.PartTopics) == nil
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
func (c *comparison) compareTopic(ctx context.Context, old, t clusterstate.Topic) {
	change := c.compareSettings(old, t)
	last := &clusterstate.Change{}
	if i, ok := c.last[t.ID]; ok {
		last = &c.next.Changes[i]
	}
	continues := !change.HasCause() && c.previous.Ended.Sub(last.Seen) < mergeWindow
	c.addLosses(ctx, &change, old)
	if logs := c.next.Logs[t.ID]; change.Lost > 0 && last.Lost > 0 && !change.HasCause() && !last.HasCause() {
		change.Repeats = last.Repeats
		if uint(last.Witness) < uint(len(logs)) && logs[last.Witness].Start > last.Refilled {
			change.Repeats++
		}
	}

	// A loss of unread records stays apart from the regular purges before and after it.
	interrupts := (last.Recurs() && change.Unread) || (last.Unread && change.Recurs())
	switch {
	case change.Lost == 0 && change.Settings == nil:
	case continues && !interrupts && (change.Lost == 0 || last.Lost > 0 || last.HasCause()):
		last.Lost += change.Lost
		last.Unread = last.Unread || change.Unread
		last.Settings = limitSettings(slices.Concat(last.Settings, change.Settings))
		if change.Repeats > last.Repeats {
			last.Repeats = change.Repeats
			last.Witness = change.Witness
			last.Refilled = change.Refilled
		}
	case change.Recurs() && last.Recurs() && last.Settings == nil: // only the latest purge is of interest
		*last = change
	default:
		c.next.Changes = append(c.next.Changes, change)
	}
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
	regular := map[string]bool{} // a later change shows that the purges were no accidents
	for _, c := range slices.Backward(p.Changes) {
		regular[c.TopicID] = regular[c.TopicID] || c.Recurs()
		mayBeRegular := !c.HasCause() && !c.Truncated && !c.Unread
		wasRegular := mayBeRegular && regular[c.TopicID]
		if exists[c.TopicID] && c.IsReported(p.Ended) && !wasRegular {
			c.Settings = nil
			accidents = append(accidents, c)
		}
	}
	n := min(len(accidents), maxAccidents)
	return accidents[:n], len(accidents) - n
}
