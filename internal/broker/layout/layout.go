// Package layout contains the rules of each supported broker: how its directories and files are
// named, which of them are tiered, which sidecar files a segment has, when a sealed segment may be
// evicted, and how long its reads may block.
// docs/internals/extend.md explains how to add a broker.
//
// The package does no I/O. It obtains directory entries and checkpoint files through functions that
// the caller supplies. All values are immutable and safe for concurrent use.
package layout

import (
	"errors"
	"time"
)

// Kind is the name of a layout, as written in the settings.
type Kind string

// The layouts.
const (
	Kafka   Kind = "kafka"
	Iggy    Kind = "iggy"
	Generic Kind = "generic"
)

// Reason is a short phrase that explains why an action is not allowed; "" means that the action is
// allowed. The values are stable, because metrics use them as labels.
type Reason string

// The reasons why a directory is not tiered, or a segment is not sealed or not evictable.
const (
	NotPartition   Reason = "not a partition"
	InternalTopic  Reason = "internal topic"
	Deleted        Reason = "deleted"              // the broker is about to remove the directory
	Future         Reason = "future"               // a moving replica of an unknown partition
	Stray          Reason = "stray"                // a replica that is not assigned to this broker
	Fenced         Reason = "fenced"               // a damaged partition that Iggy has set aside
	TieredByBroker Reason = "tiered by the broker" // the broker uploads and evicts the segments itself
	Compaction     Reason = "compaction"           // the log cleaner rewrites the segments
	RecoveryPoint  Reason = "recovery point"       // log recovery may read or truncate the segment
	HighWatermark  Reason = "high watermark"       // not yet on all replicas, so truncation is possible
	Gap            Reason = "offset gap"           // offsets are missing before the next segment
	Overlap        Reason = "offset overlap"       // offsets extend into the next segment
)

// The errors of this package. Test for them with errors.Is.
var (
	// ErrKind reports an unknown layout.
	ErrKind = errors.New("unknown layout")
)

// Partition identifies a partition by the names that its broker uses.
type Partition struct {
	Topic  string // Iggy: "stream/topic"; generic: the directory's path, "." for the root
	Number string // decimal; empty for generic
}

// Range is a byte range of a file.
type Range struct{ Offset, Length int64 }

// Bounds is a snapshot of a broker's checkpoints. A partition's checkpoints only advance, so stale
// Bounds are conservative unless the partition has been truncated since.
type Bounds interface {
	// Evictable returns the reason why a segment must stay local, or "" if it may be evicted. next
	// is the base offset of the following segment. For created, see [Checkpoint.Offset].
	Evictable(p Partition, created time.Time, next uint64) Reason
}

// isRoot reports whether path refers to the root of the data directory.
func isRoot(path string) bool { return path == "" || path == "." }
