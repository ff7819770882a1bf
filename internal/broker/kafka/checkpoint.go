package kafka

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/tierfs/tierfs/internal/human"
)

// ErrCheckpoint reports a malformed checkpoint file.
var ErrCheckpoint = errors.New("invalid checkpoint")

// CheckpointEntry is the offset of one partition in a checkpoint file.
type CheckpointEntry struct {
	Topic     string
	Partition string // decimal
	Offset    uint64
}

// ParseCheckpoint decodes one of Kafka's offset checkpoint files. The file has a line with the
// version (0), a line with the number of entries, and a line "topic partition offset" for each
// entry. Any other content results in ErrCheckpoint with the line number. See Kafka's
// OffsetCheckpointFile.
func ParseCheckpoint(b []byte) ([]CheckpointEntry, error) {
	version, rest, ok := strings.Cut(string(b), "\n")
	if !ok || version != "0" {
		return nil, fmt.Errorf("%w: line 1: version %.20q, not 0", ErrCheckpoint, version)
	}
	first, rest, ok := strings.Cut(rest, "\n")
	count, err := strconv.ParseUint(first, 10, 31)
	if !ok || err != nil {
		return nil, fmt.Errorf("%w: line 2: %.20q is not an entry count", ErrCheckpoint, first)
	}
	var entries []CheckpointEntry
	for i := range count {
		var line string
		// Only the last line may lack a newline.
		if line, rest, ok = strings.Cut(rest, "\n"); !ok && i+1 < count {
			return nil, fmt.Errorf("%w: found %d entries, but line 2 declares %d", ErrCheckpoint, i, count)
		}
		entry, ok := parseCheckpointEntry(line)
		if !ok {
			return nil, fmt.Errorf("%w: line %d: %.300q is not a valid entry", ErrCheckpoint, i+3, line)
		}
		entries = append(entries, entry)
	}
	if rest != "" {
		return nil, fmt.Errorf("%w: more entries than the %d that line 2 declares", ErrCheckpoint, count)
	}
	return entries, nil
}

// parseCheckpointEntry splits "topic partition offset".
func parseCheckpointEntry(line string) (CheckpointEntry, bool) {
	topic, rest, ok := strings.Cut(line, " ")
	number, digits, ok2 := strings.Cut(rest, " ")
	if !ok || !ok2 || !ValidTopic(topic) || !ValidPartition(number) || !human.IsDecimal(digits) {
		return CheckpointEntry{}, false
	}
	offset, err := strconv.ParseUint(digits, 10, 63)
	return CheckpointEntry{topic, number, offset}, err == nil
}

// FormatCheckpoint is the inverse of [ParseCheckpoint].
func FormatCheckpoint(entries ...CheckpointEntry) []byte {
	b := fmt.Appendf(nil, "0\n%d\n", len(entries))
	for _, e := range entries {
		b = fmt.Appendf(b, "%s %s %d\n", e.Topic, e.Partition, e.Offset)
	}
	return b
}
