package topicreport

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/catalog"
)

// Erasure says which of the records that Kafka has removed from a topic have left the store. It concerns all
// topics that have had the name.
type Erasure struct {
	// Before is the time before which the logs have dropped no segment whose records the store may still have. It
	// is zero if that is unknown.
	Before   time.Time `json:"before,omitzero"`
	Blockers []Blocker `json:"held_back_by"` // the earliest first
}

// Blocker is something that keeps [Erasure.Before] from advancing.
type Blocker struct {
	Kind   string    `json:"kind"`
	Since  time.Time `json:"since,omitzero"` // zero if it is unknown
	Reason string    `json:"reason"`
	Fix    string    `json:"fix,omitempty"` // empty if it ends by itself
}

// blocker describes a remnant.
func (o Options) blocker(r catalog.Remnant) Blocker {
	h := Blocker{Kind: string(r.Kind), Since: r.Since.UTC()}
	v := cmp.Or(r.Volume, &catalog.Volume{Running: true})
	gc := "`tierfs gc --from STORE " + v.Name + "`"
	switch {
	case r.Kind == catalog.InEarlierUse:
		h.Reason, h.Fix = "an earlier disk has left objects under the name "+v.Name, "`tierfs gc --from STORE --earlier "+v.Name+"`"
	case v.Clone():
		h.Kind = string(catalog.InCopy)
		h.Reason, h.Fix = "the clone "+v.Name+" has the topic", "unmount it, and run "+gc
	case !v.Running:
		h.Kind = "unmounted"
		h.Reason, h.Fix = "volume "+v.Name+" is not mounted", "mount it, or run "+gc
	case r.Kind == catalog.InHistory:
		h.Reason = "backup.history keeps removed records"
		h.Fix = `give the topic a rule with history = "0 s", and run ` + "`tierfs reload` on all brokers"
	case r.Kind == catalog.InRemoved:
		h.Reason = "backup.keep_deleted keeps a deleted topic or a replica that has moved"
		h.Fix = `set backup.keep_deleted = "0 s", and run ` + "`tierfs reload --restart` on all brokers"
	case r.Kind == catalog.InStray:
		h.Reason, h.Fix = "volume "+v.Name+" has a stray directory of the topic", "remove it; see docs/reference/problems.md#stray-partitions"
	case r.Kind == catalog.BelowStart:
		h.Reason = "a segment that is still in the log has records below the log start offset"
		h.Fix = "run `kafka-delete-records.sh` up to the end of that segment; if it is active, first lower segment.ms and produce a record"
	case r.Kind == catalog.InCopy:
		h.Reason, h.Fix = "an attached topic has segments that this topic has removed", "remove the records from that topic too"
	case r.Kind == catalog.InUnknown:
		h.Reason = "the store does not say what the objects of volume " + v.Name + " contain"
		h.Fix = "run `tierfs check` on its broker"
	case r.Kind == catalog.InPack:
		h.Reason = "packs of the backup have not been rewritten and deleted yet"
	case r.Kind == catalog.InUnnamed:
		h.Reason = "uploaded segments are pending deletion"
	default:
		h.Reason = "the mounts have not reported later removals yet"
	}
	h.Fix = o.Advice.Complete(h.Fix)
	return h
}

// findRemnants returns the remnants by the names of their topics. It adds the topics to the report of which the store
// has nothing else, because a missing topic would look erased.
func (r *Report) findRemnants(ctx context.Context, c *catalog.Catalog, o Options) (map[string][]catalog.Remnant, error) {
	remnants, err := c.Remnants(ctx)
	listed := map[string]bool{tail.AnyTopic: true}
	for _, t := range r.Topics {
		listed[t.Name] = true
	}
	inCluster := func(one catalog.Remnant) bool { return mayConcern(one, o.Cluster) }
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(remnants)), func(name string) bool {
		return !slices.ContainsFunc(remnants[name], inCluster)
	})
	mayHaveAny := len(o.BucketBlockers) > 0 || slices.Contains(names, tail.AnyTopic)
	if mayHaveAny && !o.Topics.HasWildcard() {
		names = append(names, o.Topics...)
	}
	for _, name := range names {
		if !listed[name] && o.Topics.Match(name) {
			listed[name] = true
			r.addGoneTopic(name)
		}
	}
	return remnants, err
}

// mayConcern reports whether a remnant may be of a cluster. An empty id stands for any.
func mayConcern(r catalog.Remnant, cluster string) bool {
	return cluster == "" || r.Volume == nil || cmp.Or(r.Volume.Cluster, cluster) == cluster
}

// dateRemnants raises the times of the remnants whose offsets a recovery point shows in their log.
func dateRemnants(ctx context.Context, line clusterstate.Timeline, topics []*Topic, remnants map[string][]catalog.Remnant) error {
	var all []*catalog.Remnant
	for _, t := range topics {
		for i, r := range remnants[t.Name] {
			if r.TopicID == t.ID {
				all = append(all, &remnants[t.Name][i])
			}
		}
	}
	return clusterstate.Search(ctx, line, all, func(in clusterstate.Interval, all []*catalog.Remnant) (inside []*catalog.Remnant) {
		for _, r := range all {
			from, existed := in.From.Log(r.TopicID, catalog.NumberOf(r.Partition))
			to, _ := in.To.Log(r.TopicID, catalog.NumberOf(r.Partition))
			if uint64(from.Start) > r.Offset || uint64(to.Start) <= r.Offset {
				continue
			}
			if at := in.From.Ended.Add(-catalog.ReportingLag); existed && at.After(r.Since) {
				r.Since = at
			}
			if in.To.Ended.Sub(in.From.Ended) > catalog.ReportingLag {
				inside = append(inside, r)
			}
		}
		return inside
	})
}

// erasure sums up the remnants of a topic.
func (o Options) erasure(t *Topic, remnants map[string][]catalog.Remnant, now time.Time) *Erasure {
	blockers := slices.Clone(o.BucketBlockers)
	for _, r := range remnants[t.Name] {
		if r.CopyID == "" || r.CopyID != t.ID {
			blockers = append(blockers, o.blocker(r))
		}
	}
	for _, r := range remnants[tail.AnyTopic] {
		if mayConcern(r, t.Cluster) {
			blockers = append(blockers, o.blocker(r))
		}
	}
	slices.SortFunc(blockers, func(a, b Blocker) int { return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.Reason, b.Reason)) })

	e := &Erasure{Before: now.UTC(), Blockers: []Blocker{}}
	seen := map[string]bool{}
	for _, h := range blockers {
		if !seen[h.Reason] {
			e.Blockers = append(e.Blockers, h)
		}
		seen[h.Reason] = true
	}
	if len(blockers) > 0 {
		e.Before = blockers[0].Since
	}
	return e
}
