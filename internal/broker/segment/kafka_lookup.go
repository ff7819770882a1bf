package segment

import (
	"cmp"
	"errors"
	"io"
	"os"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

const (
	// The kernel's read-ahead starts with a window of firstWindow pages and doubles up to maxWindow bytes.
	firstWindow = 4
	maxWindow   = 128 << 10
)

// A Range is a part of a segment, in bytes.
type Range struct{ Offset, Length int64 }

// A Segment is a sealed segment with the content of its offset index.
type KafkaSegment struct {
	Log   io.ReaderAt
	Size  int64
	Base  uint64
	Index []byte
}

// LookupRanges returns the pages that are read when Kafka looks up the positions of these offsets,
// including the kernel's read-ahead. The ranges ascend and do not overlap. It reads only batch
// headers.
func (s KafkaSegment) LookupRanges(offsets []uint64) ([]Range, error) {
	var headers []Range
	pageSize := int64(os.Getpagesize())
	done := errors.New("passed the offset")
	for _, offset := range offsets {
		// Kafka scans headers from the index entry on, and may read one beyond the batch it wants.
		err := Headers(s.Log, s.indexed(offset), s.Size, Kafka, func(b Batch) error {
			from := b.Position &^ (pageSize - 1)
			to := (b.Position + kafka.HeaderSize + pageSize - 1) &^ (pageSize - 1)
			headers = append(headers, Range{from, to - from})
			if b.Base > offset {
				return done
			}
			return nil
		})
		if err != nil && err != done {
			return nil, err
		}
	}
	slices.SortFunc(headers, func(a, b Range) int { return cmp.Compare(a.Offset, b.Offset) })
	ranges := coalesce(headers)
	for i, r := range ranges {
		ranges[i].Length = min(r.Length+min(3*(r.Length+firstWindow*pageSize), 2*max(maxWindow, 2*firstWindow*pageSize)), s.Size-r.Offset)
	}
	return coalesce(ranges), nil
}

// indexed returns the position in the last index entry at or below offset, or 0.
func (s KafkaSegment) indexed(offset uint64) int64 {
	if offset < s.Base {
		return 0
	}
	return kafka.OffsetIndex(s.Index).Position(offset - s.Base)
}

// coalesce joins sorted ranges that overlap or touch.
func coalesce(ranges []Range) (joined []Range) {
	for _, r := range ranges {
		if n := len(joined) - 1; n >= 0 && r.Offset <= joined[n].Offset+joined[n].Length {
			joined[n].Length = max(joined[n].Length, r.Offset+r.Length-joined[n].Offset)
		} else {
			joined = append(joined, r)
		}
	}
	return joined
}
