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
	// Scheduled takes the place of Before if the bucket keeps deleted objects for a known time.
	Scheduled Schedule `json:"scheduled,omitzero"`
}

// Schedule says that from the time At on, the store has no records of the segments that the logs have dropped
// before the time Before.
type Schedule struct {
	Before time.Time `json:"before"`
	At     time.Time `json:"at"`
}

// Blocker is something that keeps [Erasure.Before] from advancing.
type Blocker struct {
	Kind   string    `json:"kind"`
	Since  time.Time `json:"since,omitzero"` // zero if it is unknown
	Reason string    `json:"reason"`
	Fix    string    `json:"fix,omitempty"` // empty if it ends by itself
}

// seeManual is the fix of a blocker that only the destruction of records ends. The report must not name that
// step, because operators also read it to get records back.
const seeManual = "only if you want to erase these records, see docs/reference/backup.md#erasure"

// blocker describes a remnant.
func blocker(r catalog.Remnant) Blocker {
	h := Blocker{Kind: string(r.Kind), Since: r.Since.UTC()}
	v := cmp.Or(r.Volume, &catalog.Volume{Running: true})
	switch {
	case r.Kind == catalog.InEarlierUse:
		h.Reason, h.Fix = "an earlier disk has left objects under the name "+v.Name, seeManual
	case v.Clone():
		h.Kind = string(catalog.InCopy)
		h.Reason, h.Fix = "the clone "+v.Name+" has the topic", seeManual
	case !v.Running:
		h.Kind = "unmounted"
		h.Reason, h.Fix = "volume "+v.Name+" is not mounted", seeManual
	case r.Kind == catalog.InHistory:
		h.Reason = "backup.history keeps removed records"
	case r.Kind == catalog.InRemoved:
		h.Reason = "backup.keep_deleted keeps a deleted topic or a replica that has moved"
	case r.Kind == catalog.InStray:
		h.Reason, h.Fix = "volume "+v.Name+" has a stray directory of the topic", seeManual
	case r.Kind == catalog.BelowStart:
		h.Reason, h.Fix = "a segment that is still in the log has records below the log start offset", seeManual
	case r.Kind == catalog.InCopy:
		h.Reason, h.Fix = "an attached topic has segments that this topic has removed", seeManual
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
	return h
}

// addGoneTopics adds the topics to the report of which the store may have only remnants, or deleted objects that
// the bucket keeps, because a missing topic would look erased.
func (r *Report) addGoneTopics(o Options, remnants map[string][]catalog.Remnant, keepsDeleted bool) {
	listed := map[string]bool{tail.AnyTopic: true}
	for _, t := range r.Topics {
		listed[t.Name] = true
	}
	inCluster := func(one catalog.Remnant) bool { return mayConcern(one, o.Cluster) }
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(remnants)), func(name string) bool {
		return !slices.ContainsFunc(remnants[name], inCluster)
	})
	mayHaveAny := keepsDeleted || slices.Contains(names, tail.AnyTopic)
	if mayHaveAny && !o.Topics.HasWildcard() {
		names = append(names, o.Topics...)
	}
	for _, name := range names {
		if !listed[name] && o.Topics.Match(name) {
			listed[name] = true
			r.addGoneTopic(name)
		}
	}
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
func erasure(t *Topic, remnants map[string][]catalog.Remnant, now time.Time) *Erasure {
	var blockers []Blocker
	for _, r := range remnants[t.Name] {
		if r.CopyID == "" || r.CopyID != t.ID {
			blockers = append(blockers, blocker(r))
		}
	}
	for _, r := range remnants[tail.AnyTopic] {
		if mayConcern(r, t.Cluster) {
			blockers = append(blockers, blocker(r))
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
