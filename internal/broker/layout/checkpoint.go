package layout

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

// A Checkpoint is one version of one of Kafka's offset checkpoint files. The zero value stands for a
// file that is missing or empty, as each one is from the broker's first startup until it has an entry.
type Checkpoint struct {
	Offsets map[Partition]uint64 // must not be modified
	Written time.Time            // the file's mtime
}

// Offset returns the entry of a partition that was created at a time, which is zero if it is unknown.
//
// Entries have no topic id, so those of a file that is older than the partition are of an earlier topic
// or replica with the same name, and do not count. A creation time in the future says nothing, because
// the clock has been set back since.
func (c Checkpoint) Offset(p Partition, created time.Time) (offset uint64, listed bool) {
	if c.Written.Before(created) && !created.After(time.Now()) {
		return 0, false
	}
	offset, listed = c.Offsets[p]
	return offset, listed
}

// Reaches reports whether the partition's entry, as [Checkpoint.Offset] returns it, is at least offset.
func (c Checkpoint) Reaches(p Partition, created time.Time, offset uint64) bool {
	entry, _ := c.Offset(p, created)
	return entry >= offset
}

// ReadCheckpoint returns the checkpoint with a name in the root of the data directory.
type ReadCheckpoint func(name string) (Checkpoint, error)

// CheckpointsIn reads the checkpoints of a directory that is not mounted, without their times.
func CheckpointsIn(read ReadFile) ReadCheckpoint {
	return func(name string) (c Checkpoint, err error) {
		b, err := read(name)
		if errors.Is(err, fs.ErrNotExist) {
			return c, nil
		}
		if err == nil && len(b) > 0 {
			c.Offsets, err = ParseCheckpoint(b)
		}
		if err != nil {
			return c, fmt.Errorf("%s: %w", name, err)
		}
		return c, nil
	}
}

// ParseCheckpoint returns the entries of a checkpoint file. For a duplicate entry the lower offset applies.
func ParseCheckpoint(b []byte) (map[Partition]uint64, error) {
	entries, err := kafka.ParseCheckpoint(b)
	if err != nil {
		return nil, err
	}

	offsets := make(map[Partition]uint64, len(entries))
	for _, e := range entries {
		p := Partition{Topic: e.Topic, Number: e.Partition}
		if before, twice := offsets[p]; !twice || e.Offset < before {
			offsets[p] = e.Offset
		}
	}
	return offsets, nil
}

// FormatCheckpoint is the inverse of [ParseCheckpoint].
func FormatCheckpoint(offsets map[Partition]uint64) []byte {
	var entries []kafka.CheckpointEntry
	for p, offset := range offsets {
		entries = append(entries, kafka.CheckpointEntry{Topic: p.Topic, Partition: p.Number, Offset: offset})
	}

	slices.SortFunc(entries, func(a, b kafka.CheckpointEntry) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return kafka.FormatCheckpoint(entries...)
}
