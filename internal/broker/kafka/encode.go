package kafka

import (
	"encoding/binary"
	"time"
)

// EncodeBatch returns an uncompressed record batch of version 2 with one record per value. The records
// have no keys, and their timestamps are a millisecond apart.
func EncodeBatch(base uint64, first time.Time, values [][]byte) []byte {
	be := binary.BigEndian
	last := len(values) - 1
	b := be.AppendUint64(nil, base)
	b = append(b, make([]byte, 4)...) // length
	b = be.AppendUint32(b, 0)         // partition leader epoch
	b = append(b, 2)                  // magic
	b = append(b, make([]byte, 4)...) // checksum
	b = be.AppendUint16(b, 0)         // attributes
	b = be.AppendUint32(b, uint32(last))
	b = be.AppendUint64(b, uint64(first.UnixMilli()))
	b = be.AppendUint64(b, uint64(first.UnixMilli()+int64(last)))
	b = be.AppendUint64(b, ^uint64(0)) // producer id: none
	b = be.AppendUint16(b, ^uint16(0)) // producer epoch
	b = be.AppendUint32(b, ^uint32(0)) // base sequence
	b = be.AppendUint32(b, uint32(len(values)))
	for i, v := range values {
		b = appendRecord(b, int64(i), v)
	}
	SealBatch(b)
	return b
}

// appendRecord appends the record with the given deltas of offset and timestamp.
func appendRecord(b []byte, delta int64, value []byte) []byte {
	r := []byte{0} // attributes
	r = binary.AppendVarint(r, delta)
	r = binary.AppendVarint(r, delta)
	r = binary.AppendVarint(r, -1) // no key
	r = binary.AppendVarint(r, int64(len(value)))
	r = append(r, value...)
	r = binary.AppendVarint(r, 0) // no headers
	b = binary.AppendVarint(b, int64(len(r)))
	return append(b, r...)
}
