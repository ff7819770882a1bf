package segmenttest

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"hash/crc32"
	"time"
)

const kafkaGzip = 1 // the attributes of a gzip-compressed message set

// KafkaOld is like Kafka, but mixes in the formats of brokers before 0.11. Each group of five
// batches consists of plain and compressed messages of version 0, plain and compressed messages of
// version 1, and a record batch.
func KafkaOld(start uint64, batches, recordsPerBatch, payload int) (log, index []byte, next uint64) {
	next = start
	indexed := 0
	for i := range batches {
		values := payloads(next, recordsPerBatch, payload)
		var b []byte
		switch i % 5 {
		case 0, 2:
			b = KafkaMessages(next, byte(i%5/2), Time(next), values)
		case 1, 3:
			b = KafkaMessageSet(next, byte(i%5/2), Time(next), values)
		default:
			b = KafkaBatch(next, Time(next), values)
		}
		last := next + uint64(recordsPerBatch) - 1
		if len(log)-indexed > kafkaIndexInterval {
			index = binary.BigEndian.AppendUint32(index, uint32(last-start))
			index = binary.BigEndian.AppendUint32(index, uint32(len(log)))
			indexed = len(log)
		}
		log = append(log, b...)
		next = last + 1
	}
	return log, index, next
}

// KafkaMessages builds legacy messages of version 0 or 1, one per value, without keys and a
// millisecond apart.
func KafkaMessages(base uint64, version byte, first time.Time, values [][]byte) []byte {
	var b []byte
	for i, v := range values {
		b = append(b, KafkaMessage(base+uint64(i), version, first.Add(time.Duration(i)*time.Millisecond), nil, v)...)
	}
	return b
}

// KafkaMessageSet builds a legacy message of version 0 or 1 that contains the result of
// KafkaMessages, compressed with gzip.
func KafkaMessageSet(base uint64, version byte, first time.Time, values [][]byte) []byte {
	inner := base
	if version == 1 {
		inner = 0 // the inner offsets are relative
	}
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	_, _ = z.Write(KafkaMessages(inner, version, first, values)) // writing to memory cannot fail
	_ = z.Close()
	last := len(values) - 1
	return kafkaMessage(base+uint64(last), version, kafkaGzip, first.Add(time.Duration(last)*time.Millisecond), nil, packed.Bytes())
}

// KafkaMessage builds a legacy message of version 0 or 1. A nil key is encoded as null.
func KafkaMessage(offset uint64, version byte, at time.Time, key, value []byte) []byte {
	return kafkaMessage(offset, version, 0, at, key, value)
}

func kafkaMessage(offset uint64, version, attributes byte, at time.Time, key, value []byte) []byte {
	be := binary.BigEndian
	b := be.AppendUint64(nil, offset)
	b = append(b, make([]byte, 8)...) // length and checksum
	b = append(b, version, attributes)
	if version == 1 {
		b = be.AppendUint64(b, uint64(at.UnixMilli()))
	}
	length := ^uint32(0)
	if key != nil {
		length = uint32(len(key))
	}
	b = append(be.AppendUint32(b, length), key...)
	b = be.AppendUint32(b, uint32(len(value)))
	b = append(b, value...)
	KafkaMessageSeal(b)
	return b
}

// KafkaMessageSeal sets the length and the checksum of a legacy message from its contents.
func KafkaMessageSeal(b []byte) {
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
	binary.BigEndian.PutUint32(b[12:], crc32.ChecksumIEEE(b[16:]))
}
