package kafka

import (
	"encoding/binary"
	"hash/crc32"
)

// This file has the layout of the header of a Kafka record batch (magic 2), and of a legacy message
// (magic 0 or 1). All numbers are big-endian. The functions do not validate a header.

// The positions that a batch and a message have in common. Both begin with their offset, an i64.
const (
	LengthAt   = 8  // i32
	PrefixSize = 12 // the length counts the bytes after these
	MagicAt    = 16 // i8; the checksum of a message covers it from here on
)

// The positions in a record batch.
const (
	LeaderEpochAt   = 12 // i32
	CRCAt           = 17 // u32, BatchCRC-32C
	AttributesAt    = 21 // i16; the checksum covers the batch from here on
	LastDeltaAt     = 23 // i32, the last offset relative to the base offset
	BaseTimestampAt = 27 // i64, in milliseconds
	MaxTimestampAt  = 35 // i64, in milliseconds
	ProducerIDAt    = 43 // i64
	ProducerEpochAt = 51 // i16
	BaseSequenceAt  = 53 // i32
	RecordCountAt   = 57 // i32
	HeaderSize      = 61 // of the header; the records follow
)

// The positions in a legacy message.
const (
	MessageCRCAt       = 12 // u32, BatchCRC-32
	MessageTimestampAt = 18 // i64, in milliseconds; only with magic 1
	MinMessageSize     = 26 // with magic 0, and neither a key nor a value
)

// BatchMagic is the magic of a record batch.
const BatchMagic = 2

// The bits of the attributes. A message has only the first two fields.
const (
	CodecMask     = 7
	LogAppendTime = 1 << 3 // every record has the max timestamp
	Transactional = 1 << 4
	Control       = 1 << 5
	DeleteHorizon = 1 << 6 // the base timestamp is the delete horizon of tombstones
)

// IsMessage reports whether h begins with a legacy message. h must include the magic.
func IsMessage(h []byte) bool { return h[MagicAt] < BatchMagic }

// TotalSize returns the size of the batch or message, which can be negative if its length is corrupt. h must
// include the prefix.
func TotalSize(h []byte) int64 {
	return PrefixSize + int64(int32(binary.BigEndian.Uint32(h[LengthAt:])))
}

// LeaderEpoch returns the leader epoch of a batch, or -1 for a message. h must include the magic.
func LeaderEpoch(h []byte) int32 {
	if IsMessage(h) {
		return -1
	}
	return int32(binary.BigEndian.Uint32(h[LeaderEpochAt:]))
}

// BatchCRC returns the checksum in the header of a batch or a message.
func BatchCRC(h []byte) uint32 {
	if IsMessage(h) {
		return binary.BigEndian.Uint32(h[MessageCRCAt:])
	}
	return binary.BigEndian.Uint32(h[CRCAt:])
}

// SealBatch sets the length and the checksum of a record batch from its contents.
func SealBatch(batch []byte) {
	binary.BigEndian.PutUint32(batch[LengthAt:], uint32(len(batch)-PrefixSize))
	binary.BigEndian.PutUint32(batch[CRCAt:], crc32.Checksum(batch[AttributesAt:], crc32.MakeTable(crc32.Castagnoli)))
}
