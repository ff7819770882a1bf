package segmenttest

import (
	"encoding/binary"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

// kafkaIndexInterval is Kafka's default for index.interval.bytes.
const kafkaIndexInterval = 4096

// Kafka builds a Kafka segment with base offset start, and its trimmed offset index. The segment
// has the given number of batches, each with recordsPerBatch records of payload bytes. next is the
// offset after the last record.
func Kafka(start uint64, batches, recordsPerBatch, payload int) (log, index []byte, next uint64) {
	next = start
	indexed := 0
	for range batches {
		b := KafkaBatch(next, Time(next), payloads(next, recordsPerBatch, payload))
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

// KafkaBatch builds an uncompressed record batch; see [kafka.EncodeBatch].
func KafkaBatch(base uint64, first time.Time, values [][]byte) []byte {
	return kafka.EncodeBatch(base, first, values)
}

// KafkaSeal sets the length and the checksum of a record batch from its contents.
func KafkaSeal(b []byte) { kafka.SealBatch(b) }
