package kafka

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"math"
)

const (
	// peekSize covers a header and the record of a transaction marker.
	peekSize   = 128
	bufferSize = 64 << 10

	noTimestamp = -1
)

// Types of control records.
const (
	abortMarker  = 0
	commitMarker = 1
)

// A batch is what Replay needs of a record batch or a message.
type batch struct {
	size         int64
	first, last  uint64 // a message has only its last offset, which is then in both
	maxTimestamp int64

	producerID    int64
	producerEpoch int16
	transactional bool // the batch has records of a transaction

	ends, aborts     bool // the batch is a transaction marker; it is an abort marker
	coordinatorEpoch int32

	crc      uint32
	crcFrom  int
	crcTable *crc32.Table
}

// peekBatch decodes the header of the next batch, without consuming it. It returns io.EOF at the end
// of the segment.
func peekBatch(r *bufio.Reader) (b batch, head []byte, err error) {
	// Only a bare io.EOF is the end: a broken connection must not look like a truncated segment.
	head, err = r.Peek(peekSize)
	switch {
	case err != nil && err != io.EOF:
		return b, nil, fmt.Errorf("read: %w", err)
	case len(head) == 0:
		return b, nil, io.EOF
	}
	b, err = parseBatch(head)
	return b, head, err
}

// readBatch consumes and verifies one batch. It returns io.EOF at the end of the segment.
func readBatch(r *bufio.Reader) (batch, error) {
	b, _, err := peekBatch(r)
	if err != nil {
		return batch{}, err
	}
	var sum uint32
	for done := int64(0); done < b.size; {
		p, err := r.Peek(int(min(b.size-done, bufferSize)))
		if err == io.EOF {
			return batch{}, fmt.Errorf("%w: the segment ends inside a batch", ErrCorrupt)
		} else if err != nil {
			return batch{}, fmt.Errorf("read: %w", err)
		}
		sum = crc32.Update(sum, b.crcTable, p[max(0, int64(b.crcFrom)-done):])
		n, _ := r.Discard(len(p)) // cannot fail: the bytes are buffered
		done += int64(n)
	}
	if sum != b.crc {
		return batch{}, fmt.Errorf("%w: the CRC is %08x, the header says %08x", ErrCorrupt, sum, b.crc)
	}
	return b, nil
}

// parseBatch decodes the first bytes of a batch, which may be followed by later batches.
func parseBatch(h []byte) (batch, error) {
	if len(h) < MinMessageSize {
		return batch{}, fmt.Errorf("%w: the segment ends inside a header", ErrCorrupt)
	}
	offset := int64(be.Uint64(h))
	size := TotalSize(h)
	if offset < 0 || size < MinMessageSize {
		return batch{}, fmt.Errorf("%w: offset %d, size %d", ErrCorrupt, offset, size)
	}
	h = h[:min(int64(len(h)), size)]
	b := batch{size: size, first: uint64(offset), last: uint64(offset), maxTimestamp: noTimestamp}
	switch magic := h[MagicAt]; {
	case magic < 2:
		b.crc = BatchCRC(h)
		b.crcFrom = MagicAt
		b.crcTable = crc32.IEEETable
		if magic == 1 {
			b.maxTimestamp = int64(be.Uint64(h[MessageTimestampAt:]))
		}
		return b, nil
	case magic > 2 || len(h) < HeaderSize:
		return batch{}, fmt.Errorf("%w: magic %d, header of %d bytes", ErrCorrupt, magic, len(h))
	}
	delta := be.Uint32(h[LastDeltaAt:])
	if delta > math.MaxInt32 {
		return batch{}, fmt.Errorf("%w: negative last offset delta", ErrCorrupt)
	}
	b.last += uint64(delta)
	b.crc = BatchCRC(h)
	b.crcFrom = AttributesAt
	b.crcTable = castagnoli
	b.maxTimestamp = int64(be.Uint64(h[MaxTimestampAt:]))
	b.producerID = int64(be.Uint64(h[ProducerIDAt:]))
	b.producerEpoch = int16(be.Uint16(h[ProducerEpochAt:]))
	switch attributes := be.Uint16(h[AttributesAt:]); {
	case b.producerID < 0:
	case attributes&Control == 0:
		b.transactional = attributes&Transactional != 0
	case be.Uint32(h[RecordCountAt:]) != 0: // compaction may leave a control batch empty
		if !b.parseControl(h[HeaderSize:]) {
			return batch{}, fmt.Errorf("%w: malformed control record", ErrCorrupt)
		}
	}
	return b, nil
}

// parseControl decodes the record of a control batch and reports whether it is well formed.
func (b *batch) parseControl(record []byte) bool {
	// The record's length, attributes (0), timestamp delta, offset delta and key length.
	var keyLength int64
	for range 5 {
		var n int
		if keyLength, n = binary.Varint(record); n <= 0 {
			return false
		}
		record = record[n:]
	}
	if keyLength < 4 || keyLength > int64(len(record)) {
		return false
	}
	kind := be.Uint16(record[2:]) // the key is a version and a type
	if kind != abortMarker && kind != commitMarker {
		return true
	}
	record = record[keyLength:]
	valueLength, n := binary.Varint(record)
	if n <= 0 || valueLength < 6 || len(record) < n+6 {
		return false
	}
	b.ends, b.aborts = true, kind == abortMarker
	b.coordinatorEpoch = int32(be.Uint32(record[n+2:])) // the value is a version and this epoch
	return true
}

// Role is the part that a batch has in its producer's transaction.
type Role int

// The roles of a batch.
const (
	Outside Role = iota // the batch is neither a marker nor has records of a transaction
	Member              // the batch has records of a transaction
	Commit              // the batch is a commit marker
	Abort               // the batch is an abort marker
)

// RoleOf returns the role and the producer id of a whole, verified batch or legacy message. Every
// error wraps ErrCorrupt.
func RoleOf(batch []byte) (role Role, producerID int64, err error) {
	b, err := parseBatch(batch)
	return b.role(batch), b.producerID, err
}

// role returns the role of the batch that was parsed from head.
func (b batch) role(head []byte) Role {
	switch {
	case b.aborts:
		return Abort
	case b.ends:
		return Commit
	case b.transactional && be.Uint32(head[RecordCountAt:]) != 0: // compaction may leave a batch empty
		return Member
	}
	return Outside
}
