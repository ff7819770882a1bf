package attach

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/cat"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachdir"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// In a progress topic, an application records how far it has come, as the source connectors of Kafka
// Connect do. Like group offsets, such a topic returns to the recovery point. If the store has a
// connector's lines 1 to 90 and a later record that says "line 100", the connector would otherwise skip
// ten lines.

// sampledKeys is the number of keys by which Connect's offsets topic is recognized. One would not do,
// because operators write to that topic by hand.
const sampledKeys = 8

// noRecognition is the value of --progress-topic with which no topic is recognized by its keys.
const noRecognition = ""

// findProgressTopics marks the topics that --progress-topic names, and Connect's offsets topics.
func (g *generator) findProgressTopics(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	recognizes := !slices.Contains(g.ProgressTopics, noRecognition)
	damage := make([]error, len(g.drafts))
	for i, d := range g.drafts {
		d.isProgress = g.matchesAny(g.ProgressTopics, d.Name)
		if d.isProgress || !recognizes || !d.wasCompacted() {
			continue
		}
		group.Go(func() (err error) {
			d.isProgress, err = g.hasConnectKeys(ctx, d)
			if isDamage(err) || errors.Is(err, cat.ErrUndecodable) {
				damage[i] = err
				return nil
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return fmt.Errorf("%s: %w", g.Source.URL, err)
	}
	for i, err := range damage {
		if err != nil {
			g.topicShortfall(g.drafts[i].Name, "its keys cannot be read (%v); if it has the offsets of Kafka Connect, the connectors may skip records", err)
		}
	}
	return nil
}

// wasCompacted reports whether the source compacted a topic, which Connect requires of its own.
func (d *draft) wasCompacted() bool {
	if saved := d.source.saved; saved != nil && saved.Effective != nil {
		return strings.Contains(saved.Effective[cleanupPolicy], "compact")
	}
	return slices.ContainsFunc(d.logs, func(r resolved) bool { return r.compacted })
}

// hasConnectKeys samples the keys of a topic, and reports whether one of them is Connect's.
func (g *generator) hasConnectKeys(ctx context.Context, d *draft) (bool, error) {
	left := sampledKeys
	for number, r := range d.logs {
		if r.Start == r.End || left == 0 {
			continue
		}
		l, err := g.catalog.OpenLog(ctx, d.source.queryFrom(int32(number), r.Start))
		if err != nil {
			return false, err
		}
		keys, err := cat.SampleKeys(ctx, l, left)
		if slices.ContainsFunc(keys, isConnectKey) {
			return true, nil
		}
		if err != nil {
			return false, err
		}
		left -= len(keys)
	}
	return false, nil
}

// isConnectKey reports whether a key names a connector and a partition of its source, as in
// ["lines",{"filename":"a.txt"}]. Before Kafka 3.0, that could be the payload of an envelope.
func isConnectKey(key []byte) bool {
	var value any
	if json.Unmarshal(key, &value) != nil {
		return false
	}
	if envelope, ok := value.(map[string]any); ok {
		value = envelope["payload"]
	}
	pair, _ := value.([]any)
	if len(pair) != 2 {
		return false
	}
	_, hasConnector := pair[0].(string)
	_, hasPartition := pair[1].(map[string]any)
	return hasConnector && (hasPartition || pair[1] == nil)
}

// rewindProgress ends the progress topics at a point, which may be nil, or reports that it cannot.
func (g *generator) rewindProgress(ctx context.Context, p *clusterstate.Point) error {
	var rewound []string
	for _, d := range g.drafts {
		if !d.isProgress || g.keepsAll {
			continue
		}
		if p == nil || p.Logs[d.SourceID] == nil { // a newer topic may be a copy with older progress
			g.topicShortfall(d.Name, "no complete recovery point has this progress topic, so it may be ahead of the other topics, "+
				"and its connectors may skip records; move their offsets back before they start")
			continue
		}
		for number := range int32(len(d.logs)) {
			then, _ := p.Log(d.SourceID, number) // a partition that was created later becomes empty
			if err := g.rewindPartition(ctx, d, number, then); err != nil {
				return fmt.Errorf("%s: %w", g.Source.URL, err)
			}
		}
		rewound = append(rewound, d.Name)
	}
	if len(rewound) > 0 {
		g.noteOffsets("progress topics end at the recovery point of %s, so connectors that write only to the topics of this attach "+
			"repeat what followed it: %s",
			human.Time(p.Ended), strings.Join(rewound, ", "))
	}
	return nil
}

// rewindPartition ends one partition of a progress topic where it ended at the point.
func (g *generator) rewindPartition(ctx context.Context, d *draft, number int32, then clusterstate.Log) error {
	whole := d.logs[number]
	end := uint64(then.ProgressEnd())
	if whole.window != nil {
		end = whole.window.Needed()
	}
	if then.End == clusterstate.UnknownEnd || end >= whole.End {
		return nil
	}
	start := whole.Start
	if end <= start && end > uint64(then.Start) { // Kafka has removed all records of the point since
		start = uint64(then.Start)
	}
	r, err := g.readEarlier(ctx, d, number, start, end)
	if isDamage(err) {
		g.topicShortfall(d.Name, "this progress topic cannot end at the recovery point, so its connectors may skip records: %v", err)
		return nil
	}
	if err != nil {
		return err
	}
	if r.commitsDropped(whole.window) {
		r.Losses = append(r.Losses, cleanedOpenTransaction)
	}
	for _, loss := range r.lossesBeyond(whole) {
		g.topicShortfall(d.Name, "a connector may lose its progress in partition %d, so check its offsets before it starts: %s", number, loss)
	}
	r.cut = true
	r.commitKept(whole.window)
	g.replan(d, number, r)
	return nil
}

// replan gives a planned partition another range of its log, on the same brokers.
func (g *generator) replan(d *draft, number int32, r resolved) *attachplan.Partition {
	planned := g.planPartition(number, r)
	planned.Replicas = d.Partitions[number].Replicas
	d.Partitions[number] = planned // shared with the plan
	d.logs[number] = r
	return &d.Partitions[number]
}

// readEarlier returns a range that ends before a partition's planned one. It uses the history if the log cleaner has
// gone beyond that end.
func (g *generator) readEarlier(ctx context.Context, d *draft, number int32, start, end uint64) (resolved, error) {
	if end <= start {
		return resolved{Range: attachdir.Range{Start: start, First: start, End: start}}, nil
	}
	q := d.source.queryFrom(number, start)
	q.End = end
	q.IncludeRemoved = g.plan.UsesHistory()
	current, err := g.query(ctx, d.source, number, q)
	if err != nil || len(current.lossesBeyond(d.logs[number])) == 0 {
		return current, err
	}

	earlier, ok, err := g.readHistory(ctx, d, number, start, end)
	if ok {
		return earlier, nil
	}
	return current, err
}

// readHistory returns a range from the least cleaned version of a log. ok is false unless that has all of it.
func (g *generator) readHistory(ctx context.Context, d *draft, number int32, start, end uint64) (r resolved, ok bool, err error) {
	if g.plan.UsesHistory() { // the caller has read that version
		return r, false, nil
	}
	q := d.source.queryFrom(number, start)
	q.End = end
	q.IncludeRemoved = true
	r, err = g.query(ctx, d.source, number, q)
	if isDamage(err) {
		return r, false, nil
	}
	r.fromHistory = true
	return r, err == nil && r.End == end && len(r.lossesBeyond(d.logs[number])) == 0, err
}

// lossesBeyond returns the losses that another range of the same log does not have.
func (r resolved) lossesBeyond(other resolved) []string {
	return slices.DeleteFunc(slices.Clone(r.Losses), func(loss string) bool {
		return slices.Contains(other.Losses, loss)
	})
}
