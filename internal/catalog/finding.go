package catalog

import (
	"fmt"
	"math"
	"slices"
)

// Kind says in which way a result may differ from what the cluster had.
type Kind string

// The kinds of findings. Their values appear in JSON output.
const (
	// Gap: records at or above the log start have no usable copy.
	Gap Kind = "gap"
	// Conflict: the store has two histories from some offset on, and epochs cannot decide.
	Conflict Kind = "conflict"
	// WrongTopic: the topic id is unknown, or is not the one that the caller asked for.
	WrongTopic Kind = "wrong_topic"
	// Duplicate: two log directories of one broker have the partition.
	Duplicate Kind = "duplicate"
	// Unsupported: the partition was stored in a format or by a broker that cannot be recovered.
	Unsupported Kind = "unsupported"

	// BadObject: a manifest or an upload is unusable, and other objects were used instead.
	BadObject Kind = "bad_object"
	// SidecarRebuilt: a segment's index files were rebuilt from its records.
	SidecarRebuilt Kind = "sidecar_rebuilt"

	// NotUploaded: the broker had records after the end of the log in the store.
	NotUploaded Kind = "not_uploaded"
	// Pending: the log ends before a segment that a running replica has yet to upload.
	Pending Kind = "pending"
	// Cut: the operator has chosen to end the log before a gap or a conflict.
	Cut Kind = "cut"
	// Skipped: the log has no records in a range, as another replica's has none.
	Skipped Kind = "skipped"
	// UnknownStart: the first records of the log may have been deleted, or earlier ones may exist.
	UnknownStart Kind = "unknown_start"
	// OpenTransaction: the log ends inside a transaction.
	OpenTransaction Kind = "open_transaction"
	// LeftOut: the store has objects of a directory that the volume no longer had.
	LeftOut Kind = "left_out"
	// Moved: the partition is in another log directory of the same broker.
	Moved Kind = "moved"
	// Stray: the broker had set the partition's directory aside.
	Stray Kind = "stray"
)

// Severity says what a command has to do about a finding.
type Severity int

const (
	// Notice is a limit of what an undamaged store contains. The command prints it.
	Notice Severity = iota
	// Repaired is damage that other objects made up for. The command prints it.
	Repaired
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
	// Text is for people. It names the offsets, but not the partition.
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

// About returns a finding that concerns all offsets of a partition.
func About(kind Kind, partition, format string, args ...any) Finding {
	return Finding{Kind: kind, Partition: partition, To: Unbounded, Text: fmt.Sprintf(format, args...)}
}
