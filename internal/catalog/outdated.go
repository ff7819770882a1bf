package catalog

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"
)

// Kafka removes a tombstone delete.retention.ms after the log cleaner has first processed it. A replica
// whose log ends before the tombstone, and that fetches the rest later than that, keeps the deleted key.

// defaultDeleteRetention is Kafka's default of log.cleaner.delete.retention.ms.
const defaultDeleteRetention = 24 * time.Hour

// TimeLeft returns how long after the catalog was opened a replica may still be built from the log. It
// is not positive if the log is outdated. Half of deleteRetention is left for the replica to catch up.
func (r *Reader) TimeLeft(deleteRetention time.Duration) time.Duration {
	var lag time.Duration
	for _, v := range r.c.volumes {
		otherCluster := r.q.cluster != "" && v.Cluster != "" && v.Cluster != r.q.cluster
		if v == r.q.volume || v == r.q.except || v.Clone() || otherCluster {
			continue
		}

		// Even with RestoreQuery.Alone, the new replica will follow these.
		for _, d := range v.dirs[r.Name] {
			if d.current && !d.stray && cmp.Or(d.topicID, r.TopicID) == r.TopicID {
				lag = max(lag, r.cleanerLead(v, d))
			}
		}
	}
	return deleteRetention/2 - lag
}

// cleanerLead returns for how long the log cleaner of another replica may have worked beyond the log's end.
func (r *Reader) cleanerLead(v *Volume, d *directory) time.Duration {
	now := r.c.opt.Now
	lead := time.Duration(math.MaxInt64)
	if age := r.Seeding.ManifestAge; age != nil {
		lead = *age
	}

	// The manifest of an idle partition is old too, so the cleaner's checkpoint decides.
	passedEnd := d.cleaned > r.End()
	switch {
	case !r.Compacted && !passedEnd, !v.Running && !passedEnd:
		return 0
	case !v.Running:
		return lead - max(0, now.Sub(v.Seen))
	case d.listed && !passedEnd:
		return min(lead, now.Sub(v.manifestStamp.date()))
	}
	return lead
}

// RejectOutdated makes the whole log a gap if it is outdated by the topic's saved settings; see
// [Reader.TimeLeft]. It returns that finding, or nil. Like the methods in narrow.go, it replaces Log.
func (r *Reader) RejectOutdated(ctx context.Context) (*Finding, error) {
	lags := r.TimeLeft(0) < 0
	if !lags || r.End() == r.Start {
		return nil, nil
	}
	retention, err := r.savedDeleteRetention(ctx)
	if err != nil || r.TimeLeft(retention) > 0 {
		return nil, err
	}

	// A quiet cluster writes no manifests for days, but it writes recovery points.
	topic := Topic{ID: r.TopicID, Name: TopicOf(r.Name)}
	complete, err := r.c.NewestCompletePoint(ctx, r.q.cluster, []Extent{topic.Extent(NumberOf(r.Name), r.Log)})
	isRecent := complete.Point != nil && r.c.opt.Now.Sub(complete.Point.Ended) < retention/2
	if err != nil || isRecent {
		return nil, err
	}

	f := Finding{Kind: Gap, Partition: r.Name, From: r.Start, To: r.End() - 1}
	f.Text = "the compacted log in the store may lag another replica by more than half of delete.retention.ms, " +
		"so deleted keys could come back; let Kafka replicate all of it"
	r.narrow(func(l *Log) { l.findings = sortFindings(append(slices.Clone(l.findings), f)) })
	return &f, nil
}

// savedDeleteRetention returns the topic's delete.retention.ms, or Kafka's default if the store lacks it.
func (r *Reader) savedDeleteRetention(ctx context.Context) (time.Duration, error) {
	state, _, err := r.c.ClusterState(ctx, r.q.cluster)
	if state == nil {
		return defaultDeleteRetention, err
	}
	for _, t := range state.Topics {
		if t.ID != r.TopicID {
			continue
		}
		if ms := t.Number("delete.retention.ms"); ms >= 0 {
			return time.Duration(min(ms, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond, nil
		}
	}
	return defaultDeleteRetention, nil
}
