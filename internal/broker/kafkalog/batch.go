package kafkalog

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"math"
)

// Positions in a record batch (magic 2). A message (magic 0 or 1) has the same first two fields
// and the same position for its magic.
const (
	lengthAt        = 8
	prefixSize      = 12 // the length counts the bytes after these
	magicAt         = 16
	crcAt           = 17
	attributesAt    = 21 // the checksum covers the batch from here on
	lastDeltaAt     = 23
	maxTimestampAt  = 35
	producerIDAt    = 43
	producerEpochAt = 51
	recordCountAt   = 57
	headerSize      = 61

	messageCRCAt       = 12
	messageTimestampAt = 18
	minMessageSize     = 26

	transactionalFlag = 1 << 4
	controlFlag       = 1 << 5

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
	if len(h) < minMessageSize {
		return batch{}, fmt.Errorf("%w: the segment ends inside a header", ErrCorrupt)
	}
	offset := int64(be.Uint64(h))
	size := prefixSize + int64(int32(be.Uint32(h[lengthAt:])))
	if offset < 0 || size < minMessageSize {
		return batch{}, fmt.Errorf("%w: offset %d, size %d", ErrCorrupt, offset, size)
	}
	h = h[:min(int64(len(h)), size)]
	b := batch{size: size, first: uint64(offset), last: uint64(offset), maxTimestamp: noTimestamp}
	switch magic := h[magicAt]; {
	case magic < 2:
		b.crc = be.Uint32(h[messageCRCAt:])
		b.crcFrom = magicAt
		b.crcTable = crc32.IEEETable
		if magic == 1 {
			b.maxTimestamp = int64(be.Uint64(h[messageTimestampAt:]))
		}
		return b, nil
	case magic > 2 || len(h) < headerSize:
		return batch{}, fmt.Errorf("%w: magic %d, header of %d bytes", ErrCorrupt, magic, len(h))
	}
	delta := be.Uint32(h[lastDeltaAt:])
	if delta > math.MaxInt32 {
		return batch{}, fmt.Errorf("%w: negative last offset delta", ErrCorrupt)
	}
	b.last += uint64(delta)
	b.crc = be.Uint32(h[crcAt:])
	b.crcFrom = attributesAt
	b.crcTable = castagnoli
	b.maxTimestamp = int64(be.Uint64(h[maxTimestampAt:]))
	b.producerID = int64(be.Uint64(h[producerIDAt:]))
	b.producerEpoch = int16(be.Uint16(h[producerEpochAt:]))
	switch attributes := be.Uint16(h[attributesAt:]); {
	case b.producerID < 0:
	case attributes&controlFlag == 0:
		b.transactional = attributes&transactionalFlag != 0
	case be.Uint32(h[recordCountAt:]) != 0: // compaction may leave a control batch empty
		if !b.parseControl(h[headerSize:]) {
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
