package backup

import (
	"context"
	"errors"
	"io"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

var (
	// ErrNotKafka reports a volume whose broker the backup does not support.
	ErrNotKafka = errors.New("backup.enabled has no effect: the backup supports only Kafka")
	// ErrNotReady reports a volume that is not scanned completely, or that no broker has formatted.
	// It has nothing to back up yet.
	ErrNotReady = errors.New("the volume has no Kafka logs yet")
)

// Volume is what the backup needs from a log directory. [Tiered] implements it. Only Watermarks is
// called concurrently with other methods.
type Volume interface {
	// Identity fails with [ErrNotKafka] or [ErrNotReady] if there is nothing to back up.
	Identity() (Identity, error)
	// Prepare begins a round. It brings the volume's manifests up to date if it can, and fails if the
	// volume must not write to the store now.
	Prepare(ctx context.Context) error
	// CheckOwner confirms with the store that this mount owns the volume.
	CheckOwner(ctx context.Context) error
	// Logs returns the current replicas of all topics other than Kafka's internal ones.
	Logs() ([]Log, error)
	// Lineage reads a partition's topic id and leader epochs again. It fails with [fs.ErrNotExist] if
	// the directory is gone.
	Lineage(name string) (Lineage, error)
	// Watermarks returns Kafka's own list of the partitions with their high watermarks, without those
	// that a rule excludes from the backup. It does not depend on what Logs can find.
	Watermarks() (map[string]uint64, error)
	// SetHasTails records on the local disk whether the store may have tails of the volume.
	SetHasTails(has bool) error
}

// Identity says whose tails the backup writes.
type Identity struct {
	Prefix, Name  string // the volume's keys begin with {prefix}/{name}
	ID            string
	Cluster, Node string
	Clone         bool
}

// Lineage identifies the records of a log.
type Lineage struct {
	TopicID string // empty if the broker has not written it
	Epochs  kafka.Epochs
}

// Log is a snapshot of one replica.
type Log struct {
	Name string // of the directory
	Lineage
	Off bool  // tiering is off for the topic; only Name is valid
	Err error // why the directory cannot be read; only Name and Watermark are valid

	Start     uint64 // the log start offset
	Watermark uint64 // the high watermark; 0 if it is unknown
	Final     bool   // see [tail.Partition.Final]
	// Uploaded is the offset up to which a stored manifest lists all segments. It is at least Start,
	// or at least First if the topic has a history.
	Uploaded uint64
	// Unlisted is set if the stored manifest is unknown, so that Uploaded may be too low.
	Unlisted bool
	// Outdated is set if the stored manifest may name segments that the log cleaner has replaced.
	Outdated bool
	// Compacted is set if the log cleaner may have changed the sealed segments.
	Compacted bool
	// Skipped is Unverified as if the log cleaner did not explain the missing offsets of a compacted log.
	Skipped []Range
	// Cleaned is the offset below which the log must not be read. The cleaner may have removed
	// tombstones there whose keys are still in the store, or is replacing segments. Only a new
	// manifest can supply those offsets.
	Cleaned uint64
	// Segments are ascending, from the one that has the offset Uploaded to the active one.
	Segments []Segment
	// Unverified has the ascending offsets that no verified upload of the volume has, also below
	// Uploaded: a manifest lists a segment that is corrupt, empty or too short like any other.
	Unverified []Range

	KeepsHistory bool             // the topic has a history
	First        uint64           // the base offset of the first segment
	Removed      []RemovedSegment // the recently removed segments, if the topic has a history
	// RemovedManually is set if an operator has recently removed the directory or some of its files.
	RemovedManually bool
}

// Range is the offsets from From to before Next.
type Range struct {
	From, Next uint64
	Emptied    bool // the segment is sealed and empty, although the log is not compacted
}

// RemovedSegment is a segment that retention has removed, or that the log cleaner has replaced.
type RemovedSegment struct {
	// Segment has no Open if the log cleaner has written it. Open fails with [fs.ErrNotExist] once the
	// broker has deleted the file.
	Segment
	Next    uint64 // the base offset of the following segment
	Cleaned bool   // the log cleaner has replaced it
}

// Segment is one segment of a [Log].
type Segment struct {
	Base     uint64
	Uploaded bool // the store has the segment, so it is not a part of the tail
	// Unlinked is set if an operator has removed the file, and the broker still has it open. tierfs cannot see
	// whether the broker has discarded such a segment since, or ask the kernel to flush it.
	Unlinked bool
	Open     func(ctx context.Context) (File, error)
	// Queued reports whether the segment is not in memory, and its upload only waits for the disk. A
	// second read by the backup would then halve the rate of both. Queued may be nil.
	Queued func() bool
}

// File is an open segment. It stays readable when the broker deletes or replaces the segment.
// ReadAt is called concurrently with itself and with all other methods but Close.
type File interface {
	io.ReaderAt
	io.Closer
	// Size returns the current size in bytes.
	Size() (int64, error)
	// Near returns the position of a batch at or before an offset, according to the offset index. The
	// result may be wrong.
	Near(offset uint64) int64
	// Flush makes the kernel write back its dirty pages of the file. Without wait, they may arrive
	// only after Flush has returned. With wait, the broker's appends to the file block meanwhile.
	Flush(ctx context.Context, wait bool) error
}
