package segment

import (
	"fmt"
	"io"
	"sort"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

// KafkaTimes maps between positions and timestamps in a sealed Kafka segment, using the segment's
// offset index and time index. Both indexes are sparse, so a result can be a few KiB too early. The
// indexes are not validated.
type KafkaTimes struct {
	Offsets, Times         io.ReaderAt
	OffsetsSize, TimesSize int64 // bytes
}

// TimeAt returns the timestamp, in milliseconds, of the records at a position.
func (k KafkaTimes) TimeAt(position int64) (int64, error) {
	entry, err := lastEntry(k.Offsets, k.OffsetsSize, kafka.OffsetEntrySize, func(b []byte) bool {
		return int64(kafka.OffsetIndex(b).At(0).Position) <= position
	})
	if err != nil {
		return 0, err
	}
	relative := kafka.OffsetIndex(entry).At(0).Relative
	entry, err = lastEntry(k.Times, k.TimesSize, kafka.TimeEntrySize, func(b []byte) bool {
		return kafka.TimeIndex(b).At(0).Relative <= relative
	})
	return kafka.TimeIndex(entry).At(0).Timestamp, err
}

// PositionAt returns the position of the first records that can have the given timestamp.
func (k KafkaTimes) PositionAt(timestamp int64) (int64, error) {
	entry, err := lastEntry(k.Times, k.TimesSize, kafka.TimeEntrySize, func(b []byte) bool {
		return kafka.TimeIndex(b).At(0).Timestamp < timestamp
	})
	if err != nil {
		return 0, err
	}
	relative := kafka.TimeIndex(entry).At(0).Relative
	entry, err = lastEntry(k.Offsets, k.OffsetsSize, kafka.OffsetEntrySize, func(b []byte) bool {
		return kafka.OffsetIndex(b).At(0).Relative <= relative
	})
	return int64(kafka.OffsetIndex(entry).At(0).Position), err
}

// lastEntry returns the last index entry for which matches is true; matches must be true for a
// prefix of the entries. The result is all zeros if no entry matches.
func lastEntry(r io.ReaderAt, size int64, width int, matches func([]byte) bool) ([]byte, error) {
	b := make([]byte, width)
	var failed error
	read := func(n int) {
		if _, err := r.ReadAt(b, int64(n)*int64(width)); err != nil && failed == nil {
			failed = fmt.Errorf("read an index: %w", err)
		}
	}
	n := sort.Search(int(size)/width, func(n int) bool {
		read(n)
		return failed != nil || !matches(b)
	})
	if n == 0 || failed != nil {
		clear(b)
		return b, failed
	}
	read(n - 1)
	return b, failed
}
