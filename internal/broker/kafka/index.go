package kafka

import (
	"encoding/binary"
	"slices"
)

// This file decodes the offset index and the time index of a Kafka segment. It does not
// validate them. All numbers are big-endian, and offsets are relative to the segment's base offset:
//
//	.index      offset u32, position u32
//	.timeindex  timestamp i64, offset u32
//
// Kafka preallocates both files, so one that it has not trimmed ends in zeros.

// The sizes of an entry, in bytes.
const (
	OffsetEntrySize = 8
	TimeEntrySize   = 12
)

// OffsetEntry says that the batch at Position has no offset above Relative.
type OffsetEntry struct{ Relative, Position uint32 }

// TimeEntry has the highest timestamp up to the offset Relative, in milliseconds.
type TimeEntry struct {
	Timestamp int64
	Relative  uint32
}

// OffsetIndex is the content of an offset index, or some of its entries.
type OffsetIndex []byte

// Len returns the number of entries before the zero padding.
func (x OffsetIndex) Len() int { return count(x, OffsetEntrySize) }

// At decodes entry i.
func (x OffsetIndex) At(i int) OffsetEntry {
	entry := x[i*OffsetEntrySize:]
	return OffsetEntry{binary.BigEndian.Uint32(entry), binary.BigEndian.Uint32(entry[4:])}
}

// Position returns the position in the last entry at or below a relative offset, or 0.
func (x OffsetIndex) Position(relative uint64) (position int64) {
	for i := range x.Len() {
		entry := x.At(i)
		if uint64(entry.Relative) > relative {
			break
		}
		position = max(position, int64(entry.Position))
	}
	return position
}

// TimeIndex is the content of a time index, or some of its entries.
type TimeIndex []byte

// Len returns the number of entries before the zero padding.
func (x TimeIndex) Len() int { return count(x, TimeEntrySize) }

// At decodes entry i.
func (x TimeIndex) At(i int) TimeEntry {
	entry := x[i*TimeEntrySize:]
	return TimeEntry{int64(binary.BigEndian.Uint64(entry)), binary.BigEndian.Uint32(entry[8:])}
}

func count(index []byte, entrySize int) int {
	n := len(index) / entrySize
	for n > 0 && slices.Max(index[(n-1)*entrySize:n*entrySize]) == 0 {
		n--
	}
	return n
}
