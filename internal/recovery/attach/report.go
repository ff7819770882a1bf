package attach

import (
	"cmp"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// Report is the outcome of an attach.
type Report struct {
	// Complete is set if all selected topics were attached as planned. Records that never reached
	// the store do not clear it: see [PartitionResult.Missing].
	Complete bool `json:"complete"`
	// StateCaptured is when the source's settings, group offsets and ACLs were saved, or zero.
	StateCaptured time.Time     `json:"state_captured,omitzero"`
	Topics        []TopicResult `json:"topics"`
	Failed        []Problem     `json:"failed,omitempty"` // topics that are not attached
	Groups        []GroupResult `json:"groups,omitempty"`
	ACLs          int           `json:"acls"`
	// RecoveryPoint is the source of the group offsets, or the oldest one if the topics come from
	// several plans.
	RecoveryPoint attachplan.RecoveryPoint `json:"recovery_point,omitzero"`
	Skipped       []Skip                   `json:"skipped,omitempty"`
	// Problems say what the attached topics lack, other than records and a group's offsets.
	Problems []string `json:"problems,omitempty"`
	Notes    []string `json:"notes,omitempty"`
	// NotApplied is like [attachplan.Plan.NotApplied], with the planned ACLs that were not created.
	NotApplied []string `json:"not_applied,omitempty"`

	acls []attachplan.ACL // those that ACLs counts
}

// TopicResult is a topic that is attached, with all replicas verified.
type TopicResult struct {
	Name       string `json:"name"`
	SourceName string `json:"source_name"`
	Plan       string `json:"plan"` // the plan's id
	// Existed is set if an earlier run of the plan had created the topic.
	Existed    bool              `json:"existed,omitempty"`
	Partitions []PartitionResult `json:"partitions"`
}

// PartitionResult compares an attached log with the source's.
type PartitionResult struct {
	Partition int32 `json:"partition"`
	Start     int64 `json:"start"`
	End       int64 `json:"end"` // the offset after the last record from the store
	// Missing is the number of offsets from End on that the source is known to have had. It is a
	// lower bound.
	Missing int64 `json:"missing"`
	// Aborted has the first offsets of the transactions that were open at End, and were aborted.
	Aborted []int64 `json:"aborted,omitempty"`
	// Committed has those of the transactions that were open at End, and were committed.
	Committed []int64  `json:"committed,omitempty"`
	Findings  []string `json:"findings,omitempty"`
}

// GroupResult counts the partitions of one consumer group.
type GroupResult struct {
	Name      string `json:"name"`
	Committed int    `json:"committed"` // are at the planned offset
	Kept      int    `json:"kept"`      // had another offset, which was not changed
	Problem   string `json:"problem,omitempty"`
}

// Compare returns what a topic of a plan lacks, by partition.
func Compare(t *attachplan.Topic) (results []PartitionResult) {
	for _, p := range t.Partitions {
		one := PartitionResult{Partition: p.Number, Start: p.Start, End: p.End, Missing: max(0, p.KnownEnd-p.End), Findings: p.Findings}
		for _, open := range p.Aborts {
			one.Aborted = append(one.Aborted, open.FirstOffset)
		}
		for _, open := range p.Commits {
			one.Committed = append(one.Committed, open.FirstOffset)
		}
		results = append(results, one)
	}
	return results
}

// add merges another report into r.
func (r *Report) add(other *Report) {
	if r.StateCaptured.IsZero() {
		r.StateCaptured = other.StateCaptured
	}
	if len(other.Groups) > 0 && (len(r.Groups) == 0 || other.RecoveryPoint.Captured.Before(r.RecoveryPoint.Captured)) {
		r.RecoveryPoint = other.RecoveryPoint
	}
	r.Skipped = append(r.Skipped, other.Skipped...)
	r.Topics = append(r.Topics, other.Topics...)
	r.Failed = append(r.Failed, other.Failed...)
	for _, g := range other.Groups { // a group can have offsets in the topics of several plans
		if i := slices.IndexFunc(r.Groups, func(one GroupResult) bool { return one.Name == g.Name }); i >= 0 {
			old := r.Groups[i]
			r.Groups[i] = GroupResult{g.Name, old.Committed + g.Committed, old.Kept + g.Kept, cmp.Or(g.Problem, old.Problem)}
		} else {
			r.Groups = append(r.Groups, g)
		}
	}
	r.Problems = distinct(append(r.Problems, other.Problems...))
	r.Notes = append(r.Notes, other.Notes...)
	r.NotApplied = append(r.NotApplied, other.NotApplied...)
	r.addACLs(other.acls)
	r.conclude()
}

// addACLs counts the ACLs that no other plan of the same run has created.
func (r *Report) addACLs(acls []attachplan.ACL) {
	counted := map[attachplan.ACL]bool{}
	r.acls = append(r.acls, acls...)
	for _, acl := range r.acls {
		counted[acl] = true
	}
	r.ACLs = len(counted)
}

// pruneNotApplied removes the commands that several plans list, and those for ACLs that one of the
// plans has created.
func (r *Report) pruneNotApplied(target attachplan.Target) {
	seen := map[string]bool{}
	for _, acl := range r.acls {
		seen[aclCommand(target, acl)] = true
	}
	r.NotApplied = slices.DeleteFunc(r.NotApplied, func(line string) bool {
		repeated := seen[line]
		seen[line] = true
		return repeated
	})
}

func (r *Report) conclude() {
	hasProblem := func(g GroupResult) bool { return g.Problem != "" }
	r.Complete = len(r.Failed)+len(r.Problems) == 0 && !slices.ContainsFunc(r.Groups, hasProblem)
}
