// Package attachplan defines the documents that the steps of `tierfs attach` exchange.
//
// A [Plan] is a JSON file that fixes everything that must be equal on all replicas of the attached
// partitions. A [Confirmation] is an object with which a mount tells the command that it has built
// its directories for a plan. A command on another machine posts a [Request] in the cluster's
// [Mailbox], and each mount writes a [Response] there.
package attachplan

import (
	"slices"
	"strconv"
	"time"
)

// Plan describes how topics in a store become topics of a running cluster.
type Plan struct {
	Version int       `json:"version"`
	ID      string    `json:"id"`      // see [NewID]
	Created time.Time `json:"created"` // also the timestamp of the transaction markers
	Source  Source    `json:"source"`
	Target  Target    `json:"target"`
	// Shift is the constant, from 1 to [MaxShift], that this attach adds to bits 48 to 62 of the
	// producer ids. It applies on top of the shift under which the source serves a segment.
	Shift uint16 `json:"shift"`
	// Until is the time at which the logs were truncated, or zero. [Partition.End] reflects it.
	Until time.Time `json:"until,omitzero"`
	// At is the time of the recovery point to which the topics return, or zero. IncludeRemoved is set
	// if the logs begin at the oldest kept record. With either, the logs come from backup.history.
	At             time.Time `json:"at,omitzero"`
	IncludeRemoved bool      `json:"include_removed,omitempty"`
	// Cut is the time of the recovery point at which partitions end so that no transaction is divided, or zero. It
	// is Created after an orderly end. A repeated attach ends the remaining topics there too.
	Cut time.Time `json:"cut,omitzero"`
	// Selection contains the flags that selected and named the topics, in a canonical form. A
	// repeated one-step attach finds its earlier plan by it.
	Selection string  `json:"selection"`
	Topics    []Topic `json:"topics"`
	Groups    []Group `json:"groups,omitempty"`
	ACLs      []ACL   `json:"acls,omitempty"`
	// AcceptRetention allows settings with which Kafka deletes attached records at once.
	AcceptRetention bool `json:"accept_retention"`
	// Incomplete says what the source had and the plan cannot restore, unless --accept-loss has
	// accepted that. The plan can be executed, but the exit status is then 1.
	Incomplete []string `json:"incomplete,omitempty"`
	// RecoveryPoint says where the group offsets come from.
	RecoveryPoint RecoveryPoint `json:"recovery_point,omitzero"`
	// The notes have no effect. Notes tell the operator what the plan changes or omits. Each report
	// repeats OffsetNotes, which say where applications resume, and ManagedNotes, which name the settings
	// that a manager of topics would undo.
	Notes        []string `json:"notes,omitempty"`
	OffsetNotes  []string `json:"offset_notes,omitempty"`
	ManagedNotes []string `json:"managed_notes,omitempty"`
	// NotApplied has the saved ACLs and quotas that the plan does not restore, each with the command
	// of Kafka's tools that would. They have no effect.
	NotApplied []string `json:"not_applied,omitempty"`
}

// Source is where the records are.
type Source struct {
	// Store is a URL as --from accepts it. It has neither an endpoint nor credentials.
	Store       string `json:"store"`
	Prefix      string `json:"prefix"`       // key prefix of the volumes
	SharePrefix string `json:"share_prefix"` // key prefix of shared objects
	Cluster     string `json:"cluster"`
	// StateCaptured is when the cluster's settings, group offsets and ACLs were saved. It is zero
	// if the store has no saved state.
	StateCaptured time.Time `json:"state_captured,omitzero"`
}

// Target is the cluster that gets the topics.
type Target struct {
	Cluster          string `json:"cluster"`
	BootstrapServers string `json:"bootstrap_servers"`
	// Brokers has the node ids of the brokers that were running. Only they can get replicas.
	Brokers []int32 `json:"brokers,omitempty"`
	// Unusable has the log directories that were offline or cordoned. They get no replicas.
	Unusable []LogDir `json:"unusable_log_dirs,omitempty"`
	// CommandConfig is the path of the client.properties file with which the plan was generated.
	// It appears in suggested commands, and is never read.
	CommandConfig string `json:"command_config,omitempty"`
}

// LogDir is a log directory of a broker.
type LogDir struct {
	Node int32  `json:"node"`
	Path string `json:"path"`
}

// Topic is one topic to create.
type Topic struct {
	Name       string            `json:"name"` // in the target cluster
	SourceName string            `json:"source_name"`
	SourceID   string            `json:"source_id"`
	Configs    map[string]string `json:"configs"`
	// Partitions are numbered from 0 without gaps.
	Partitions []Partition `json:"partitions"`
}

// Partition is the log that each replica of a partition starts with.
type Partition struct {
	Number   int32   `json:"partition"`
	Replicas []int32 `json:"replicas"` // node ids, the preferred leader first
	// Start is the log start offset. It may be inside a batch.
	Start int64 `json:"start"`
	// End is the offset after the last record that comes from the store. It is a batch boundary,
	// or it equals Start if the partition has no records. A mount ignores later records.
	End int64 `json:"end"`
	// Compaction identifies what the source's log cleaner had removed before End, and is empty if
	// it had removed nothing. A mount refuses a log that has since grown and been compacted further.
	Compaction string `json:"compaction,omitempty"`
	// FromHistory is like [Plan.UsesHistory] for this partition alone.
	FromHistory bool `json:"from_history,omitempty"`
	// PointEpoch is nil unless the source has used the offsets again after a manual removal. It is then
	// the leader epoch at the recovery point.
	PointEpoch *int32 `json:"point_epoch,omitempty"`
	// Aborts and Commits are the transactions that are open at End. Each gets one marker, in this
	// order. Commits has those that are committed in another partition, or that the source's log
	// cleaner has treated as committed.
	Aborts  []Transaction `json:"aborts,omitempty"`
	Commits []Transaction `json:"commits,omitempty"`
	// Absent is set if the store has no log of the partition. Its directories are empty logs.
	Absent bool `json:"absent,omitempty"`
	// KnownEnd is the highest offset that the source cluster is known to have reached, or 0.
	KnownEnd int64 `json:"known_end,omitempty"`
	// ReferencedBytes stay in shared objects. Each replica copies CopiedBytes.
	ReferencedBytes int64 `json:"referenced_bytes"`
	CopiedBytes     int64 `json:"copied_bytes"`
	// FirstSegmentBytes and FirstSegmentTime are the size and the highest timestamp (in Unix
	// milliseconds) of the segment that retention deletes first. They are 0 if it has none.
	FirstSegmentBytes int64 `json:"first_segment_bytes,omitempty"`
	FirstSegmentTime  int64 `json:"first_segment_time,omitempty"`
	// Findings are the ways in which the log may differ from what the source cluster had.
	Findings []string `json:"findings,omitempty"`
}

// Transaction is an open transaction. Its producer id is the source's, without [Plan.Shift].
type Transaction struct {
	ProducerID       int64 `json:"producer_id"`
	ProducerEpoch    int16 `json:"producer_epoch"`
	CoordinatorEpoch int32 `json:"coordinator_epoch"`
	FirstOffset      int64 `json:"first_offset"`
}

// Group has the offsets to commit for a consumer group or a share group.
type Group struct {
	Name    string        `json:"name"`
	Offsets []GroupOffset `json:"offsets"`
	// Share is set for a share group, and needs [ShareGroupVersion]. Configs has that group's settings.
	Share   bool              `json:"share,omitempty"`
	Configs map[string]string `json:"configs,omitempty"`
}

// GroupOffset is a group's position in one partition of the target cluster.
type GroupOffset struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"` // within the attached range
	Saved     int64  `json:"saved"`  // the offset in the source cluster, at the recovery point
	Metadata  string `json:"metadata,omitempty"`
}

// ACL is a binding to create. The values are those that kafka-acls.sh prints, such as TOPIC,
// LITERAL, READ and ALLOW.
type ACL struct {
	ResourceType string `json:"resource_type"`
	ResourceName string `json:"resource_name"`
	PatternType  string `json:"pattern_type"`
	Principal    string `json:"principal"`
	Host         string `json:"host"`
	Operation    string `json:"operation"`
	Permission   string `json:"permission"`
}

// AttachedEnd returns the log end offset of a new replica, which follows the transaction markers.
func (p *Partition) AttachedEnd() int64 { return p.End + int64(len(p.Aborts)+len(p.Commits)) }

// Dir returns the name of a partition's directory in the target cluster.
func (t *Topic) Dir(partition int32) string { return t.Name + "-" + strconv.Itoa(int(partition)) }

// SourceDir returns the name of a partition's directory in the source cluster.
func (t *Topic) SourceDir(partition int32) string {
	return t.SourceName + "-" + strconv.Itoa(int(partition))
}

// Entry is a partition of a plan together with its topic.
type Entry struct {
	Topic     *Topic
	Partition *Partition
}

// Dir returns the name of the partition's directory in the target cluster.
func (e Entry) Dir() string { return e.Topic.Dir(e.Partition.Number) }

// SourceDir returns the name of the partition's directory in the source cluster.
func (e Entry) SourceDir() string { return e.Topic.SourceDir(e.Partition.Number) }

// UsesHistory reports whether the logs may have records that Kafka has removed or compacted.
func (p *Plan) UsesHistory() bool { return p.IncludeRemoved || !p.At.IsZero() }

// Entries returns all partitions of the plan, in order.
func (p *Plan) Entries() (all []Entry) {
	for i := range p.Topics {
		t := &p.Topics[i]
		for j := range t.Partitions {
			all = append(all, Entry{t, &t.Partitions[j]})
		}
	}
	return all
}

// ForNode returns the partitions that have a replica on a broker.
func (p *Plan) ForNode(node int32) []Entry {
	return slices.DeleteFunc(p.Entries(), func(e Entry) bool { return !slices.Contains(e.Partition.Replicas, node) })
}

// Nodes returns the brokers that get a replica, in ascending order.
func (p *Plan) Nodes() (nodes []int32) {
	for _, e := range p.Entries() {
		nodes = append(nodes, e.Partition.Replicas...)
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}
