package segment

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

// kafkaCodec is the format of Kafka's segments.
var kafkaCodec = codec{
	name:        "kafka",
	headerSize:  kafka.HeaderSize,
	parse:       parseKafka,
	mayBegin:    mayBeginKafka,
	unchecked:   kafka.MagicAt,
	newVerifier: func() verifier { return verifyKafka },
	index:       indexCodec{entrySize: kafka.OffsetEntrySize, entry: kafkaEntry, entries: kafkaEntries},
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// mayBeginKafka requires an offset below 2^48, and no unknown attributes. Many runs of zeros look like
// the header of a legacy message, so only one that fits into a window counts.
func mayBeginKafka(h []byte) bool {
	if len(h) < kafka.MinMessageSize || h[0] != 0 || h[1] != 0 {
		return false
	}
	size := kafka.TotalSize(h)
	if kafka.IsMessage(h) {
		return kafka.MinMessageSize <= size && size <= windowSize
	}
	return h[kafka.MagicAt] == kafka.BatchMagic && h[kafka.AttributesAt] == 0
}

// parseKafka decodes the header of a record batch or a legacy message.
func parseKafka(h []byte) (Batch, error) {
	switch {
	case len(h) <= kafka.MagicAt:
		return Batch{}, fmt.Errorf("%w: %d bytes of a header", ErrTorn, len(h))
	case kafka.IsMessage(h):
		return parseMessage(h)
	case len(h) < kafka.HeaderSize && h[kafka.MagicAt] == kafka.BatchMagic:
		return Batch{}, fmt.Errorf("%w: %d bytes of a header", ErrTorn, len(h))
	case h[kafka.MagicAt] != kafka.BatchMagic:
		return Batch{}, fmt.Errorf("%w: magic is %d", ErrNotBatch, h[kafka.MagicAt])
	}
	be := binary.BigEndian
	base := int64(be.Uint64(h))
	length := int32(be.Uint32(h[kafka.LengthAt:]))
	delta := int32(be.Uint32(h[kafka.LastDeltaAt:]))
	records := int32(be.Uint32(h[kafka.RecordCountAt:]))
	attributes := be.Uint16(h[kafka.AttributesAt:])
	switch {
	case length < kafka.HeaderSize-kafka.PrefixSize:
		return Batch{}, fmt.Errorf("%w: length %d", ErrNotBatch, length)
	case base < 0 || delta < 0 || base > math.MaxInt64-int64(delta):
		return Batch{}, fmt.Errorf("%w: base offset %d, last offset delta %d", ErrNotBatch, base, delta)
	case records < 0:
		return Batch{}, fmt.Errorf("%w: %d records", ErrNotBatch, records)
	}
	b := Batch{
		Size:           kafka.PrefixSize + int64(length),
		Base:           uint64(base),
		Last:           uint64(base + int64(delta)),
		FirstTimestamp: microseconds(int64(be.Uint64(h[kafka.BaseTimestampAt:]))),
		MaxTimestamp:   microseconds(int64(be.Uint64(h[kafka.MaxTimestampAt:]))),
		Cleaned:        records <= delta || attributes&kafka.DeleteHorizon != 0,
	}
	switch {
	case attributes&kafka.DeleteHorizon != 0:
		b.FirstTimestamp = 0
	case attributes&kafka.LogAppendTime != 0:
		b.FirstTimestamp = b.MaxTimestamp
	}
	return b, nil
}

// microseconds converts a timestamp from milliseconds. A negative timestamp means that there is no
// timestamp, and becomes 0. Producers can send any value, so the conversion saturates.
func microseconds(ms int64) int64 {
	switch {
	case ms < 0:
		return 0
	case ms > math.MaxInt64/1000:
		return math.MaxInt64
	}
	return ms * 1000
}

// verifyKafka is the verifier for Kafka's record batches and legacy messages.
func verifyKafka(w *window, b Batch) error {
	if b.Old {
		return verifyMessage(w, b)
	}
	h, err := w.peek(kafka.HeaderSize)
	if err != nil {
		return err
	}
	return verifyCRC(w, b.Size, kafka.AttributesAt, kafka.BatchCRC(h), castagnoli)
}

// verifyCRC consumes a batch of size bytes and verifies its checksum, which covers the bytes
// starting at position from.
func verifyCRC(w *window, size int64, from int, want uint32, table *crc32.Table) error {
	w.skip(from)
	var sum uint32
	for left := size - int64(from); left > 0; {
		p, err := w.read(left)
		if err != nil {
			return err
		}
		sum = crc32.Update(sum, table, p)
		left -= int64(len(p))
	}
	if sum != want {
		return fmt.Errorf("%w: the CRC is %08x, the header says %08x", ErrChecksum, sum, want)
	}
	return nil
}

// kafkaEntries counts the entries before the zero padding.
func kafkaEntries(index []byte) int { return kafka.OffsetIndex(index).Len() }

// kafkaEntry decodes an index entry. The returned position is negative if either stored number is
// negative.
func kafkaEntry(b []byte) (offset uint64, position int64) {
	entry := kafka.OffsetIndex(b).At(0)
	relative, at := int32(entry.Relative), int32(entry.Position)
	if relative < 0 {
		return 0, -1
	}
	return uint64(relative), int64(at)
}
