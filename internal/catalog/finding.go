package catalog

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

// Kind classifies the ways in which a result may differ from what the cluster had.
type Kind string

// The kinds of findings. Their values appear in JSON output.
const (
	// Gap means that records at or above the log start have no usable copy.
	Gap Kind = "gap"
	// Conflict means that the store has two lineages from some offset on, and epochs cannot
	// decide.
	Conflict Kind = "conflict"
	// WrongTopic means that the topic id is unknown, or is not the one that the caller asked for.
	WrongTopic Kind = "wrong_topic"
	// Duplicate means that two log directories of one broker have the partition.
	Duplicate Kind = "duplicate"
	// Unsupported means that the partition was stored in a format or by a broker that cannot be
	// recovered.
	Unsupported Kind = "unsupported"

	// BadObject means that a manifest or an upload is unusable, and other objects were used
	// instead.
	BadObject Kind = "bad_object"
	// SidecarRebuilt means that a segment's index files were rebuilt from its records.
	SidecarRebuilt Kind = "sidecar_rebuilt"

	// NotUploaded means that the broker had records after the end of the log in the store.
	NotUploaded Kind = "not_uploaded"
	// Pending means that the log ends before a hole, and that a replica with a recent heartbeat may have
	// the rest.
	Pending Kind = "pending"
	// Cut means that the operator has chosen to end the log before a gap or a conflict.
	Cut Kind = "cut"
	// Skipped means that the log has no records in a range in which another replica has none
	// either.
	Skipped Kind = "skipped"
	// UnknownStart means that the first records of the log may have been deleted, or earlier ones
	// may exist.
	UnknownStart Kind = "unknown_start"
	// RemoteStorage means that the records before the log are in Kafka's own remote storage. A
	// replica of the same topic can serve them, and no other reader of the store can.
	RemoteStorage Kind = "remote_storage"
	// OpenTransaction means that the log ends inside a transaction.
	OpenTransaction Kind = "open_transaction"
	// LeftOut means that the store has objects of a directory that the volume no longer had, or that
	// a restore omits some files.
	LeftOut Kind = "left_out"
	// RemovedFiles means that a restore omits records whose files an operator has removed.
	RemovedFiles Kind = "removed_files"
	// GroupOffsets means that a restored cluster has lost the offsets of its consumer groups.
	GroupOffsets Kind = "group_offsets"
	// Moved means that the partition is in another log directory of the same broker.
	Moved Kind = "moved"
	// Stray means that the broker or a restore has set the partition's directory aside.
	Stray Kind = "stray"
)

// Severity says what a command has to do about a finding.
type Severity int

const (
	// Notice is a limit of what an undamaged store contains. The command prints it.
	Notice Severity = iota
	// Repaired is damage that other objects made up for. The command prints it.
	Repaired
	// Incomplete means that records are missing, but that the brokers' logs lack them too. The command
	// continues after them, and its exit status shows the finding.
	Incomplete
	// Loss would lose or change records. The command leaves the partition out unless a flag accepts it.
	Loss
)

// Severity returns the severity of all findings of the kind.
func (k Kind) Severity() Severity {
	switch k {
	case Gap, Conflict, WrongTopic, Duplicate, Unsupported:
		return Loss
	case BadObject, SidecarRebuilt:
		return Repaired
	case Skipped:
		return Incomplete
	}
	return Notice
}

// Unbounded is the value of [Finding.To] where the last affected offset is unknown. It is
// Kafka's highest offset, so that it fits a JSON reader's 64-bit integer.
const Unbounded uint64 = math.MaxInt64

// Finding is one way in which a result may differ from what the cluster had.
type Finding struct {
	Kind Kind `json:"kind"`
	// Partition is the directory name, such as "orders-0". It is empty for a whole volume.
	Partition string `json:"partition,omitempty"`
	// From and To are the first and the last affected offset.
	From uint64 `json:"from"`
	To   uint64 `json:"to"`
	// Text is a human-readable description. It names the offsets, but not the partition.
	Text string `json:"text"`
}

func (f Finding) String() string {
	if f.Partition == "" {
		return f.Text
	}
	return f.Partition + ": " + f.Text
}

// Losses returns the findings that would lose or change records.
func Losses(all []Finding) []Finding {
	return slices.DeleteFunc(slices.Clone(all), func(f Finding) bool { return f.Kind.Severity() != Loss })
}

// PartitionFinding returns a finding that concerns all offsets of a partition.
func PartitionFinding(kind Kind, partition, format string, args ...any) Finding {
	return Finding{Kind: kind, Partition: partition, To: Unbounded, Text: fmt.Sprintf(format, args...)}
}

// findings collects the findings of one query, from all its stages.
type findings struct {
	partition    string
	found        []Finding
	keepsObjects bool // see [OwnObjects.Keep]
}

func (f *findings) add(kind Kind, from, to uint64, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	f.found = append(f.found, Finding{Kind: kind, Partition: f.partition, From: from, To: to, Text: text})
}

// sorted returns a copy of the findings by offset, without duplicates.
func (f *findings) sorted() []Finding { return sortFindings(f.found) }

func sortFindings(all []Finding) []Finding {
	return slices.Compact(slices.SortedFunc(slices.Values(all), func(a, b Finding) int {
		return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.Text, b.Text))
	}))
}

// firstStop returns the first of some sorted findings at which a reader stops, or nil.
func firstStop(all []Finding) *Finding {
	for _, f := range all {
		if f.Kind.Severity() == Loss || f.Kind == Pending {
			return &f
		}
	}
	return nil
}
