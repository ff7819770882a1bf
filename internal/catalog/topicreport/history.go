package topicreport

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/objstore"
)

// History says how far back a topic can be recovered.
type History struct {
	// RemovedOffsets is the part of the topic's offsets that Kafka has removed.
	RemovedOffsets uint64 `json:"removed_offsets"`
	// Points is the number of recovery points of the topic's cluster. Earliest is the time of the first
	// one whose records the store still has, or zero.
	Points   int       `json:"recovery_points"`
	Earliest time.Time `json:"earliest_point,omitzero"`
	// Latest is the time of the newest usable point, or zero. Changes after it are unknown.
	Latest  time.Time `json:"latest_point,omitzero"`
	Changes []Change  `json:"changes"` // the oldest first

	SkippedGroups []SkippedGroup `json:"skipped_groups,omitempty"`
	Erasure       *Erasure       `json:"erasure,omitempty"` // nil for Iggy and for a clone
}

// Change is a change of a topic's settings, or a sudden loss of its records.
type Change struct {
	Description string                 `json:"description"`
	Before      time.Time              `json:"before"` // the last recovery point without the change
	Seen        time.Time              `json:"seen"`   // the first one with it
	Settings    []clusterstate.Setting `json:"settings,omitempty"`
	LostOffsets int64                  `json:"lost_offsets"`
	// Removes is set if the change has removed records, and is not the correction of an earlier one.
	Removes bool `json:"removes"`
	// Command undoes such a change in a copy of the topic. It is empty if the store lacks those records.
	Command string `json:"command,omitempty"`

	mayBeMistake bool // Removes is set, and the topic is not purged regularly
}

// pointReader compares the recovery points of a cluster with its topics.
type pointReader struct {
	Options
	report   *Report
	remnants map[string][]catalog.Remnant
	last     *clusterstate.Point // the last result of read
	key      string              // its key
	newest   *clusterstate.Point // the newest usable point of the current cluster, or nil
}

// newestLogs returns the logs in the newest recovery points of the topics' clusters, by topic id. A
// point knows of a removal first, because a mount has to wait for Kafka's checkpoint of the log starts.
func newestLogs(ctx context.Context, c *catalog.Catalog, topics []catalog.Topic) (map[string][]clusterstate.Log, error) {
	logs := map[string][]clusterstate.Log{}
	read := map[string]bool{"": true}
	for _, t := range topics {
		if read[t.Cluster] {
			continue
		}
		read[t.Cluster] = true
		choice, err := c.CompletePointBefore(ctx, t.Cluster, time.Time{}, nil)
		if err != nil {
			return nil, err
		}
		if choice.Point != nil {
			maps.Copy(logs, choice.Point.Logs)
		}
	}
	return logs, nil
}

// addHistory sets the history of the report's topics, whose logs are read.
func (r *Report) addHistory(ctx context.Context, c *catalog.Catalog, o Options) error {
	began := cmp.Or(o.Now, time.Now())
	remnants, err := c.Remnants(ctx)
	if err != nil {
		return err
	}
	kept := r.checkBucket(ctx, o) // only now, so that it covers the objects that were deleted during the search
	r.addGoneTopics(o, remnants, len(kept.blockers) > 0)

	clusters := map[string][]*Topic{}
	for i := range r.Topics {
		t := &r.Topics[i]
		t.History = &History{Changes: []Change{}}
		for _, p := range t.Partitions {
			t.History.RemovedOffsets += min(max(p.removedBelow, p.Start), max(p.End, p.Start)) - p.Start
		}
		if t.Cluster != "" && t.Clone == "" {
			clusters[t.Cluster] = append(clusters[t.Cluster], t)
		}
	}
	reader := &pointReader{Options: o, report: r, remnants: remnants}
	for _, cluster := range slices.Sorted(maps.Keys(clusters)) {
		points, _, err := clusterstate.ListPoints(ctx, o.Store, o.Prefix, cluster)
		if err != nil {
			return err
		}
		if err := reader.addCluster(ctx, points, clusters[cluster]); err != nil {
			return err
		}
	}
	for i := range r.Topics {
		if t := &r.Topics[i]; t.Clone == "" && t.Volume == "" {
			t.History.Erasure = erasure(t, remnants, began.Add(-catalog.ReportingLag))
			kept.holdBack(t.History.Erasure)
		}
	}
	return nil
}

func (r *pointReader) addCluster(ctx context.Context, points []clusterstate.StoredPoint, topics []*Topic) error {
	r.newest = nil
	byID := map[string]*Topic{}
	for _, t := range topics {
		t.History.Points = len(points)
		byID[t.ID] = t
	}
	// Clusters with the same id have different topics, so each series is searched by itself.
	series := map[clusterstate.Series][]clusterstate.StoredPoint{}
	for _, p := range points {
		series[p.Series] = append(series[p.Series], p)
	}
	byEnd := func(a, b []clusterstate.StoredPoint) int { return a[len(a)-1].Ended.Compare(b[len(b)-1].Ended) }
	changes := map[string][]clusterstate.Change{}
	for _, one := range slices.SortedFunc(maps.Values(series), byEnd) {
		newest, err := r.newestChanges(ctx, one)
		if err != nil {
			return err
		}
		maps.Copy(changes, newest)
		if err := r.bisect(ctx, one, topics); err != nil {
			return err
		}
	}
	if r.newest == nil {
		return nil
	}
	line := clusterstate.Timeline{Points: points, Read: r.read}
	if err := dateRemnants(ctx, line, topics, r.remnants); err != nil {
		return err
	}
	removals, err := findRemovals(ctx, line, topics, changes)
	if err != nil {
		return err
	}
	var all []clusterstate.Change
	for _, t := range topics {
		t.History.Latest = r.newest.Ended
		all = append(all, slices.Concat(changes[t.ID], removals[t.ID])...)
	}
	slices.SortStableFunc(all, func(a, b clusterstate.Change) int { return a.Before.Compare(b.Before) })
	for _, c := range all {
		corrects := slices.ContainsFunc(changes[c.TopicID], c.Corrects)
		if err := r.addChange(ctx, points, byID[c.TopicID], c, corrects); err != nil {
			return err
		}
	}
	return r.addJumps(ctx, line, byID)
}

// advice returns the arguments of the commands for the current cluster.
func (r *pointReader) advice() human.Advice {
	advice := r.Advice
	advice.BootstrapServers = cmp.Or(advice.BootstrapServers, r.newest.Bootstrap)
	return advice
}

// read returns nil for a point that is unusable, and adds a finding unless it has just expired.
func (r *pointReader) read(ctx context.Context, stored clusterstate.StoredPoint) (*clusterstate.Point, error) {
	if stored.Key == r.key {
		return r.last, nil
	}
	p, err := clusterstate.ReadPoint(ctx, r.Store, stored)
	if err != nil && !clusterstate.IsUnusable(err) {
		return nil, err
	}
	if err != nil && !errors.Is(err, objstore.ErrNotFound) {
		f := catalog.PartitionFinding(catalog.BadObject, "", "a recovery point cannot be used: %v", err)
		if !slices.Contains(r.report.Findings, f) {
			r.report.Findings = append(r.report.Findings, f)
		}
	}
	r.key = stored.Key
	r.last = p
	return p, nil
}

// newestChanges returns the changes in the newest usable point, by topic id.
func (r *pointReader) newestChanges(ctx context.Context, points []clusterstate.StoredPoint) (map[string][]clusterstate.Change, error) {
	changes := map[string][]clusterstate.Change{}
	for _, stored := range slices.Backward(points) {
		p, err := r.read(ctx, stored)
		if err != nil {
			return nil, err
		}
		if p != nil {
			r.newest = p
			for _, c := range p.Changes {
				changes[c.TopicID] = append(changes[c.TopicID], c)
			}
			break
		}
	}
	return changes, nil
}

// bisect finds the earliest point of each topic. It reads no point twice.
func (r *pointReader) bisect(ctx context.Context, points []clusterstate.StoredPoint, topics []*Topic) error {
	if len(points) == 0 || len(topics) == 0 {
		return nil
	}
	middle := len(points) / 2
	p, err := r.read(ctx, points[middle])
	if err != nil {
		return err
	}
	if p == nil {
		return r.bisect(ctx, slices.Concat(points[:middle], points[middle+1:]), topics)
	}
	var earlier, later []*Topic
	for _, t := range topics {
		reaches, complete := t.compare(p)
		if complete && (t.History.Earliest.IsZero() || points[middle].Ended.Before(t.History.Earliest)) {
			t.History.Earliest = points[middle].Ended
		}
		endsAfterDeletion := !t.Deleted.IsZero() && p.Ended.After(t.Deleted)
		if reaches || endsAfterDeletion {
			earlier = append(earlier, t)
		} else {
			later = append(later, t)
		}
	}
	if err := r.bisect(ctx, points[:middle], earlier); err != nil {
		return err
	}
	return r.bisect(ctx, points[middle+1:], later)
}

// compare reports whether the store reaches back to the beginnings of the topic's logs at a point,
// and whether it also has all records up to their ends.
func (t *Topic) compare(point *clusterstate.Point) (reaches, complete bool) {
	logs, reaches := point.Logs[t.ID]
	complete = reaches && len(t.Partitions) > 0
	for number, l := range logs {
		var p Partition
		byNumber := func(p Partition, n int32) int { return cmp.Compare(p.Number, n) }
		if i, ok := slices.BinarySearchFunc(t.Partitions, int32(number), byNumber); ok {
			p = t.Partitions[i]
		}
		start, end := uint64(l.Start), uint64(l.End)
		missing := func(f catalog.Finding) bool { return f.From < end && f.To >= start }
		reaches = reaches && start >= p.Start && end >= p.cleanedTo
		complete = complete && l.End != clusterstate.UnknownEnd &&
			(start == end || (end <= p.End && !slices.ContainsFunc(catalog.Losses(p.Findings), missing)))
	}
	return reaches, reaches && complete
}

// addChange adds a change to its topic, with the command for the last point before it.
func (r *pointReader) addChange(ctx context.Context, points []clusterstate.StoredPoint, t *Topic, c clusterstate.Change, corrects bool) error {
	out := Change{Description: c.String(), Before: c.Before, Seen: c.Seen, Settings: c.Settings, LostOffsets: c.Lost}
	mayRemove := c.Lost > 0 || c.HasCause()
	if c.Truncated { // the topic's current logs do not show whether the store has the earlier ones
		out.Removes = true
		out.mayBeMistake = true
		if !c.Missing && points[len(points)-1].Ended.Before(c.Until) {
			out.Command = c.UndoCommand(r.advice(), t.Cluster)
		}
	} else if mayRemove && !corrects {
		p, complete, err := r.pointBefore(ctx, points, t, c.Before)
		if err != nil {
			return err
		}
		out.Removes = c.Lost > 0 || c.Compacts || t.shortenedSince(p)
		out.mayBeMistake = out.Removes && !c.Recurs()
		if out.Removes && complete {
			c.Before = p.Ended
			out.Command = c.UndoCommand(r.advice(), t.Cluster)
		}
	}
	t.History.Changes = append(t.History.Changes, out)
	return nil
}

// pointBefore returns the last point up to a time, or nil. Like attach, it skips the points that are
// incomplete for a topic, for example during a leader election.
func (r *pointReader) pointBefore(ctx context.Context, points []clusterstate.StoredPoint, t *Topic, at time.Time) (p *clusterstate.Point, complete bool, err error) {
	after := sort.Search(len(points), func(i int) bool { return points[i].Ended.After(at) })
	for _, stored := range slices.Backward(points[max(0, after-maxSkipped):after]) {
		p, err = r.read(ctx, stored)
		if err != nil {
			return nil, false, err
		}
		if p == nil {
			continue
		}
		if reaches, complete := t.compare(p); complete || !reaches {
			return p, complete, nil
		}
	}
	return p, false, nil
}

// shortenedSince reports whether a log start offset may have advanced since a point, which may be nil.
func (t *Topic) shortenedSince(point *clusterstate.Point) bool {
	return point == nil || slices.ContainsFunc(t.Partitions, func(p Partition) bool {
		l, _ := point.Log(t.ID, p.Number)
		return p.removedBelow > uint64(l.Start)
	})
}

// maxSkipped is the number of points before a change that are read to find a complete one.
const maxSkipped = 10
