// Package shifttest generates Kafka segments with leader epochs and producer ids, and computes how
// they are served once attached. It shares no code with the rewrite that it is compared with.
package shifttest

import (
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// Epoch is the leader epoch of all generated batches.
const Epoch = 7

var be = binary.BigEndian

// Segment returns a segment with one record for each payload size, and its offset index. About one
// record in eight is a message of an old format, if old is set.
func Segment(r *rand.Rand, start uint64, old bool, sizes ...int) (log, index []byte) {
	indexed := 0
	for i, size := range sizes {
		offset := start + uint64(i)
		if len(log)-indexed > 4096 {
			index = be.AppendUint32(be.AppendUint32(index, uint32(i)), uint32(len(log)))
			indexed = len(log)
		}
		value := make([]byte, size)
		copy(value, segmenttest.Payload(offset, min(size, 4096)))
		if old && r.IntN(8) == 0 {
			log = append(log, segmenttest.KafkaMessage(offset, byte(r.IntN(2)), segmenttest.Time(offset), nil, value)...)
			continue
		}
		batch := segmenttest.KafkaBatch(offset, segmenttest.Time(offset), [][]byte{value})
		be.PutUint32(batch[12:], Epoch)
		be.PutUint64(batch[43:], uint64([]int64{-1, 0, r.Int64N(5000), r.Int64(), 1<<63 - 1}[r.IntN(5)]))
		segmenttest.KafkaSeal(batch)
		log = append(log, batch...)
	}
	return log, index
}

// Sizes returns n payload sizes below limit, most of them small.
func Sizes(r *rand.Rand, n, limit int) (sizes []int) {
	for range n {
		sizes = append(sizes, r.IntN(1+r.IntN(1+r.IntN(limit))))
	}
	return sizes
}

// ProducerID returns the served id of a producer.
func ProducerID(id int64, shift uint16) int64 {
	if id < 0 {
		return id
	}
	high := (id>>48+int64(shift)-1)%32767 + 1
	return high<<48 + id%(1<<48)
}

// Served returns the served bytes of whole and valid batches, for a shift that is not zero.
func Served(log []byte, shift uint16) []byte {
	log = slices.Clone(log)
	for rest := log; len(rest) > 0; {
		batch := rest[:12+be.Uint32(rest[8:])]
		rest = rest[len(batch):]
		if batch[16] == 2 {
			be.PutUint32(batch[12:], 0)
			be.PutUint64(batch[43:], uint64(ProducerID(int64(be.Uint64(batch[43:])), shift)))
			be.PutUint32(batch[17:], crc32.Checksum(batch[21:], crc32.MakeTable(crc32.Castagnoli)))
		}
	}
	return log
}

// Aborted returns a .txnindex entry for a producer.
func Aborted(id int64) []byte {
	return append(be.AppendUint64([]byte{0, 0}, uint64(id)), make([]byte, 24)...)
}
