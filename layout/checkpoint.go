package layout

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"strconv"
	"strings"
	"time"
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

// ParseCheckpoint decodes one of Kafka's offset checkpoint files. The file has a line with the
// version (0), a line with the number of entries, and a line "topic partition offset" for each
// entry. For a duplicate entry the lower offset applies. Any other content that Kafka does not
// write results in ErrCheckpoint with the line number. See Kafka's OffsetCheckpointFile.
func ParseCheckpoint(b []byte) (map[Partition]uint64, error) {
	version, rest, ok := strings.Cut(string(b), "\n")
	if !ok || version != "0" {
		return nil, fmt.Errorf("%w: line 1: version %.20q, not 0", ErrCheckpoint, version)
	}
	first, rest, ok := strings.Cut(rest, "\n")
	count, err := strconv.ParseUint(first, 10, 31)
	if !ok || err != nil {
		return nil, fmt.Errorf("%w: line 2: %.20q is not an entry count", ErrCheckpoint, first)
	}
	offsets := make(map[Partition]uint64)
	for line := uint64(0); line < count; line++ {
		var entry string
		// Only the last line may lack a newline.
		if entry, rest, ok = strings.Cut(rest, "\n"); !ok && line+1 < count {
			return nil, fmt.Errorf("%w: found %d entries, but line 2 declares %d", ErrCheckpoint, line, count)
		}
		p, offset, ok := parseEntry(entry)
		if !ok {
			return nil, fmt.Errorf("%w: line %d: %.300q is not a valid entry", ErrCheckpoint, line+3, entry)
		}
		if before, twice := offsets[p]; !twice || offset < before {
			offsets[p] = offset
		}
	}
	if rest != "" {
		return nil, fmt.Errorf("%w: more entries than the %d that line 2 declares", ErrCheckpoint, count)
	}
	return offsets, nil
}

// parseEntry splits "topic partition offset".
func parseEntry(line string) (Partition, uint64, bool) {
	topic, rest, ok := strings.Cut(line, " ")
	number, digits, ok2 := strings.Cut(rest, " ")
	if !ok || !ok2 || !topicName(topic) || !partitionNumber(number) || !decimal(digits) {
		return Partition{}, 0, false
	}
	offset, err := strconv.ParseUint(digits, 10, 64)
	if err != nil || offset > math.MaxInt64 {
		return Partition{}, 0, false
	}
	return Partition{Topic: topic, Number: number}, offset, true
}
