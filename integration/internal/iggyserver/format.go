package iggyserver

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strconv"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

const (
	BatchHeaderSize = 256
	frameHeader     = 48
	IndexEntrySize  = 24
)

// generationLength is the maximum number of messages in one life of a topic.
const generationLength = 1_000_000_000

// message returns the payload of message n: its number, and then a hash of that, over and over.
func message(n uint64, size int) []byte {
	size += int(n%7) * 11
	sum := sha256.Sum256(strconv.AppendUint(nil, n, 10))
	b := fmt.Appendf(make([]byte, 0, size+len(sum)), "%012d", n)
	for len(b) < size {
		b = append(b, sum[:]...)
	}
	return b[:size]
}

// newBatch returns a batch of count messages that starts at offset base. life is
// [Request.Life], and now is in microseconds.
func (c Config) newBatch(life, base uint64, count int, now uint64) []byte {
	le := binary.LittleEndian
	size := c.MessageSize
	b := make([]byte, BatchHeaderSize, BatchHeaderSize+count*(frameHeader+size+66))
	le.PutUint64(b[8:], base)
	le.PutUint64(b[16:], now)
	le.PutUint64(b[24:], now)
	le.PutUint32(b[48:], uint32(count))
	if c.Idempotent {
		b[52] = 1
		le.PutUint64(b[56:], 4711)         // producer id
		le.PutUint16(b[64:], 3)            // epoch
		le.PutUint32(b[68:], uint32(base)) // sequence
	}
	for i := range count {
		payload := message(life*generationLength+base+uint64(i), size)
		at := len(b)
		b = append(b, make([]byte, frameHeader)...)
		le.PutUint64(b[at+8:], base+uint64(i)+1) // its id
		le.PutUint32(b[at+24:], uint32(i))
		le.PutUint32(b[at+36:], uint32(len(payload)))
		b = append(b, payload...)
	}
	segmenttest.IggySeal(b)
	return b
}

func appendEntry(index []byte, offset, position, now uint64) []byte {
	le := binary.LittleEndian
	index = le.AppendUint64(index, offset)
	index = le.AppendUint64(index, now)
	return le.AppendUint64(index, position)
}

// IndexEntryAt returns the offset and position of an index entry.
func IndexEntryAt(index []byte, i int) (offset uint64, position int64) {
	return binary.LittleEndian.Uint64(index[i*IndexEntrySize:]), int64(binary.LittleEndian.Uint64(index[i*IndexEntrySize+16:]))
}

// verify checks the whole batches at the beginning of data and each message in them. It returns how
// many bytes these have, the offset that follows them, and how many messages there are from the
// offset from on.
func verify(data []byte, life, from uint64, size int) (covered int64, next uint64, count int, err error) {
	covered, err = segment.Check(data, segment.Iggy, 0, generationLength)
	if err != nil {
		return 0, 0, 0, err
	}
	err = segment.Headers(bytes.NewReader(data), 0, covered, segment.Iggy, func(b segment.Batch) error {
		at := b.Position + BatchHeaderSize
		for offset := b.Base; offset <= b.Last; offset++ {
			frame := data[at:]
			end := frameHeader + int64(binary.LittleEndian.Uint32(frame[36:]))
			if want := message(life*generationLength+offset, size); !bytes.Equal(frame[frameHeader:end], want) {
				return fmt.Errorf("message %d is not the one that was sent", offset)
			}
			at += end
			if offset >= from {
				count++
			}
		}
		next = b.Last + 1
		return nil
	})
	return covered, next, count, err
}

// split divides total into parts of at most size.
func split(total, size int) (parts []int) {
	for ; total > 0; total -= size {
		parts = append(parts, min(total, size))
	}
	return parts
}
