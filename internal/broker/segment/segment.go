// Package segment decodes and verifies the byte formats of log segments: Kafka's record batches and
// offset index, Iggy's batches, message frames and index, and opaque generic files. The package
// opens no files and starts no goroutines, and all functions are safe for concurrent use.
// docs/internals/extend.md explains how to add a format.
//
// Walk accepts a segment only if every batch (and in Iggy every frame) matches its checksum, the
// offsets ascend from the base offset in the file name, and the last batch ends exactly at the
// given size. Every length field is checked against the available data before it is used, so
// corrupt data cannot cause larger allocations than intact data.
//
// # Kafka, big-endian
//
// A segment is a sequence of record batches of version 2 (see "Record Batch" in Kafka's
// documentation) and legacy messages of versions 0 and 1, in any order. Brokers before 0.11 wrote
// the legacy messages, and later brokers leave them unchanged. Package kafka has the layout of
// both headers. A legacy message may be a compressed set of messages, and then has the offset of the
// last one. This package treats each top-level message as a Batch.
//
// The offset index has entries of 8 bytes: offset relative to the base offset i32, position i32.
// The index of an active segment is preallocated with zeros and trimmed when the segment is rolled.
//
// # Iggy, little-endian
//
// A segment is a sequence of batches. A batch is a header of 256 bytes followed by message frames:
//
//	 0 u64 partition id            32 u64 length, header included
//	 8 u64 base offset             40 u64 batch checksum
//	16 u64 base timestamp, µs      48 u32 message count
//	24 u64 origin timestamp, µs    52 zeros, or the producer section
//
// From protocol 0.11.1 on, a batch of an idempotent producer has this section, and zeros elsewhere:
//
//	52 u8  1                       64 u16 producer epoch
//	56 u64 producer id             68 u32 base sequence
//
// A frame is a header of 48 bytes, the payload and the user headers:
//
//	 0 u64  checksum: XXH3-64 of the frame's bytes 8 on
//	 8 u128 message id             32 u32 user headers length
//	24 u32  offset delta           36 u32 payload length
//	28 u32  timestamp delta        40 u64 zero
//
// The batch checksum is XXH3-64 of header bytes 0 to 39 and 48 to 51, of the four producer fields
// if they are present, and then of each frame's stored checksum. The index has entries of 24 bytes,
// one per flush: offset u64, timestamp u64, position u64. Iggy up to 0.8 wrote a different format,
// which fails verification.
package segment

import "errors"

// The ways in which a segment can be invalid. Returned errors wrap one of these values and state
// the position.
var (
	// ErrTorn reports that the data ends inside a batch, or before the given size.
	ErrTorn = errors.New("torn")
	// ErrChecksum reports that a batch or a frame does not match its checksum.
	ErrChecksum = errors.New("checksum mismatch")
	// ErrNotBatch reports that no batch of this format and version starts where a batch is
	// expected.
	ErrNotBatch = errors.New("not a batch")
	// ErrOrder reports that a batch's offsets do not exceed those of the previous batch, or are
	// below the segment's base offset.
	ErrOrder = errors.New("offsets out of order")
	// ErrEmpty reports a segment of zero bytes, which has no end offset.
	ErrEmpty = errors.New("empty segment")
	// ErrIndex reports index entries that do not ascend, point outside the segment, or are
	// truncated.
	ErrIndex = errors.New("invalid index")
	// ErrFormat reports an unknown Format, or a format without batches where batches are required.
	ErrFormat = errors.New("wrong format")
)

// Batch describes one batch of a segment.
type Batch struct {
	Position int64  // in bytes from the start of the segment
	Size     int64  // in bytes, header included
	Base     uint64 // first offset
	Last     uint64 // last offset, inclusive; in Kafka, offsets in between may be missing
	// Timestamps are microseconds since 1970; 0 means unknown. In Kafka, the producer or the broker
	// sets them, depending on the topic's configuration, and compaction can erase FirstTimestamp.
	// In Iggy, both fields are the server's base timestamp.
	FirstTimestamp int64
	MaxTimestamp   int64
	Old            bool // set for a legacy Kafka message (magic 0 or 1)
	// Cleaned is set if Kafka's log cleaner has removed records from the batch, or has given its
	// tombstones or its transaction marker a delete horizon.
	Cleaned bool
}

// Summary describes a whole segment.
type Summary struct {
	Start uint64 // the base offset from the file name
	End   uint64 // last offset, inclusive; Start for Generic
	Size  int64  // bytes
	// Timestamps are microseconds since 1970; 0 means unknown. FirstTimestamp comes from the first
	// batch that has a timestamp.
	FirstTimestamp int64
	MaxTimestamp   int64
	Batches        int64 // 0 for Generic
}
