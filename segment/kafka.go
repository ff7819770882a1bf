package segment

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"

	"github.com/tierfs/tierfs/internal/base/kafkaindex"
)

const (
	kafkaHeaderSize = 61
	kafkaPrefixSize = 12 // base offset and length; the length excludes this prefix
	kafkaCRCFrom    = 21 // the checksum covers the batch from this byte on
	kafkaMagic      = 2

	kafkaLogAppendTime = 1 << 3 // attribute: every record has the max timestamp
	kafkaDeleteHorizon = 1 << 6 // attribute: the base timestamp is the delete horizon of tombstones
)

// kafka is the format of Kafka's segments.
var kafka = codec{
	name:        "kafka",
	headerSize:  kafkaHeaderSize,
	parse:       parseKafka,
	mayBegin:    mayBeginKafka,
	unchecked:   messageMagicAt,
	newVerifier: func() verifier { return verifyKafka },
	index:       indexCodec{entrySize: kafkaindex.OffsetEntrySize, entry: kafkaEntry, entries: kafkaEntries},
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// mayBeginKafka requires an offset below 2^48, and no unknown attributes. Many runs of zeros look like
// the header of a legacy message, so only one that fits into a window counts.
func mayBeginKafka(h []byte) bool {
	if len(h) < messageMinSize0 || h[0] != 0 || h[1] != 0 {
		return false
	}
	size := kafkaPrefixSize + int64(binary.BigEndian.Uint32(h[8:]))
	if isMessage(h) {
		return messageMinSize0 <= size && size <= windowSize
	}
	return h[messageMagicAt] == kafkaMagic && h[kafkaCRCFrom] == 0
}

// parseKafka decodes the header of a record batch or a legacy message.
func parseKafka(h []byte) (Batch, error) {
	switch {
	case len(h) <= messageMagicAt:
		return Batch{}, fmt.Errorf("%w: %d bytes of a header", ErrTorn, len(h))
	case isMessage(h):
		return parseMessage(h)
	case len(h) < kafkaHeaderSize && h[messageMagicAt] == kafkaMagic:
		return Batch{}, fmt.Errorf("%w: %d bytes of a header", ErrTorn, len(h))
	case h[messageMagicAt] != kafkaMagic:
		return Batch{}, fmt.Errorf("%w: magic is %d", ErrNotBatch, h[messageMagicAt])
	}
	be := binary.BigEndian
	base := int64(be.Uint64(h))
	length := int32(be.Uint32(h[8:]))
	delta := int32(be.Uint32(h[23:]))
	records := int32(be.Uint32(h[57:]))
	switch {
	case length < kafkaHeaderSize-kafkaPrefixSize:
		return Batch{}, fmt.Errorf("%w: length %d", ErrNotBatch, length)
	case base < 0 || delta < 0 || base > math.MaxInt64-int64(delta):
		return Batch{}, fmt.Errorf("%w: base offset %d, last offset delta %d", ErrNotBatch, base, delta)
	case records < 0:
		return Batch{}, fmt.Errorf("%w: %d records", ErrNotBatch, records)
	}
	b := Batch{
		Size:           kafkaPrefixSize + int64(length),
		Base:           uint64(base),
		Last:           uint64(base + int64(delta)),
		FirstTimestamp: microseconds(int64(be.Uint64(h[27:]))),
		MaxTimestamp:   microseconds(int64(be.Uint64(h[35:]))),
		Cleaned:        records <= delta || be.Uint16(h[21:])&kafkaDeleteHorizon != 0,
	}
	switch attributes := be.Uint16(h[21:]); {
	case attributes&kafkaDeleteHorizon != 0:
		b.FirstTimestamp = 0
	case attributes&kafkaLogAppendTime != 0:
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
	h, err := w.peek(kafkaHeaderSize)
	if err != nil {
		return err
	}
	return verifyCRC(w, b.Size, kafkaCRCFrom, binary.BigEndian.Uint32(h[17:]), castagnoli)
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
func kafkaEntries(index []byte) int { return kafkaindex.Offsets(index).Len() }

// kafkaEntry decodes an index entry. The returned position is negative if either stored number is
// negative.
func kafkaEntry(b []byte) (offset uint64, position int64) {
	entry := kafkaindex.Offsets(b).At(0)
	relative, at := int32(entry.Relative), int32(entry.Position)
	if relative < 0 {
		return 0, -1
	}
	return uint64(relative), int64(at)
}
