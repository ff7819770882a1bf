package drill

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// Report is the result of [Run]. Its JSON encoding is the output of `tierfs check --from --json`.
type Report struct {
	// OK is set if all selected topics could be attached completely. Otherwise Error is the first
	// reason why not.
	OK    bool   `json:"ok"`
	Error string `json:"error,omitempty"`

	Store      string    `json:"store"`
	Deep       bool      `json:"deep"`
	Clusters   []Cluster `json:"clusters"`
	NotChecked []string  `json:"not_checked"` // what OK says nothing about
}

// Cluster is the verdict on an attach of one cluster.
type Cluster struct {
	ID string `json:"id"`
	// Error is why the check of the cluster has ended early.
	Error string `json:"error,omitempty"`
	// StateCaptured is when the settings, group offsets and ACLs were saved. It is zero, and the age is
	// nil, if no saved state was read.
	StateCaptured   time.Time `json:"state_captured,omitzero"`
	StateAgeSeconds *int64    `json:"state_age_seconds,omitempty"`
	// RecoveryPoint is the oldest one of the drill's plans. It is nil if no group has offsets in the
	// attachable topics.
	RecoveryPoint *RecoveryPoint `json:"recovery_point,omitempty"`
	// Incomplete says what an attach could not restore, other than the topics that have failed.
	Incomplete []string `json:"incomplete,omitempty"`
	Topics     []Topic  `json:"topics"` // by name

	superseded []string // see [attach.Proposal.Superseded]
}

// RecoveryPoint says where an attach would take the group offsets from. It never fails a drill.
type RecoveryPoint struct {
	attachplan.RecoveryPoint
	Notes []string `json:"notes,omitempty"` // see [attach.PointNotes]
}

// Result is the verdict on a topic.
type Result string

// The values of these results appear in JSON output.
const (
	Attachable Result = "attachable"
	Failed     Result = "failed"
	NotChecked Result = "not_checked"
)

// Topic is the verdict on one topic. Only an attachable topic has the fields after Problems.
type Topic struct {
	Name     string   `json:"name"`
	Result   Result   `json:"result"`
	Problems []string `json:"problems,omitempty"`

	ID string `json:"id,omitempty"`
	// Newest is the highest timestamp of the records that would be attached, or zero.
	Newest time.Time `json:"newest,omitzero"`
	Bytes  int64     `json:"bytes,omitempty"` // of one replica
	// ExceededRetention has the settings with which Kafka would delete attached records at once.
	ExceededRetention []string                 `json:"exceeded_retention,omitempty"`
	Partitions        []attach.PartitionResult `json:"partitions,omitempty"`
}

// NewReport returns the report of a drill that has checked nothing yet.
func NewReport(store string, deep bool) *Report {
	r := &Report{Store: store, Deep: deep, Clusters: []Cluster{}, NotChecked: []string{"the target cluster"}}
	if !deep {
		r.NotChecked = append(r.NotChecked, "the checksums of the records (--deep)")
	}
	return r
}

// Fail records an error, unless the report has one already, and returns the report.
func (r *Report) Fail(err error) *Report {
	r.Error = cmp.Or(r.Error, human.OneLine(err))
	return r
}

// conclude sets OK and Error from the verdicts on the clusters.
func (r *Report) conclude() {
	for _, c := range r.Clusters {
		failed := slices.DeleteFunc(slices.Clone(c.Topics), func(t Topic) bool { return t.Result != Failed })
		switch {
		case c.Error != "":
			r.Fail(fmt.Errorf("cluster %s was not checked: %s", c.ID, c.Error))
		case len(failed) > 0:
			r.Fail(fmt.Errorf("cluster %s: %s could not be attached intact; %s: %s", c.ID, human.Quantity(int64(len(failed)), "topic"), failed[0].Name, failed[0].Problems[0]))
		case len(c.Incomplete) > 0:
			r.Fail(fmt.Errorf("cluster %s: an attach would be incomplete: %s", c.ID, c.Incomplete[0]))
		}
	}
	r.OK = r.Error == ""
}

// add replaces the verdicts on the topics that have not passed yet with those of a new plan. newest
// has the highest timestamp of each planned partition, by its name.
func (c *Cluster) add(proposal *attach.Proposal, newest map[string]time.Time) {
	plan := proposal.Plan
	c.superseded = append(c.superseded, proposal.Superseded...)
	if captured := plan.Source.StateCaptured; c.StateCaptured.IsZero() && !captured.IsZero() {
		c.StateCaptured = captured.UTC()
		c.StateAgeSeconds = new(int64(time.Since(captured).Seconds()))
	}
	point := plan.RecoveryPoint
	if len(plan.Groups) > 0 && (c.RecoveryPoint == nil || point.Captured.Before(c.RecoveryPoint.Captured)) {
		c.RecoveryPoint = &RecoveryPoint{point, attach.PointNotes(plan)}
	}
	c.Incomplete = slices.Compact(slices.Sorted(slices.Values(append(c.Incomplete, plan.Incomplete...))))
	c.Topics = slices.DeleteFunc(c.Topics, func(t Topic) bool { return t.Result != Attachable })
	for _, planned := range plan.Topics {
		t := Topic{
			Name: planned.Name, Result: Attachable, ID: planned.SourceID,
			ExceededRetention: planned.ExceededRetention(plan.Created), Partitions: attach.Compare(&planned),
		}
		for _, p := range planned.Partitions {
			t.Bytes += p.ReferencedBytes + p.CopiedBytes
			if at := newest[planned.SourceDir(p.Number)]; at.After(t.Newest) {
				t.Newest = at.UTC()
			}
		}
		c.Topics = append(c.Topics, t)
	}
	problems := map[string][]string{}
	for _, p := range proposal.LeftOut {
		problems[p.Topic] = append(problems[p.Topic], p.Text)
	}
	for name, texts := range problems {
		c.Topics = append(c.Topics, Topic{Name: name, Result: Failed, Problems: texts})
	}
	slices.SortFunc(c.Topics, func(a, b Topic) int { return cmp.Compare(a.Name, b.Name) })
}
