package kafka

import (
	"bufio"
)

// PeekSize is the number of bytes from which a [Header] is decoded.
const PeekSize = peekSize

// Header is the position of a record batch or a legacy message in its log.
type Header struct {
	// First and Last are its offsets. A legacy message has only its last offset, which is then in
	// both.
	First, Last uint64
	Size        int64 // in bytes, including the header
	Legacy      bool  // it is a message of magic 0 or 1
	Sparse      bool  // it has fewer records than offsets, because the log cleaner has removed some
	// Epoch is the leader epoch, or -1 if there is none.
	Epoch int32
	// MaxTimestamp is in milliseconds, or -1 if there is none.
	MaxTimestamp int64
	// Role and ProducerID are as [RoleOf] returns them.
	Role       Role
	ProducerID int64
	// ProducerEpoch is that of ProducerID.
	ProducerEpoch int16
}

// PeekHeader decodes the header of the next batch, without consuming or verifying the batch. It
// returns io.EOF at the end of the input. Damage is reported as ErrCorrupt, and an error of r is
// wrapped.
func PeekHeader(r *bufio.Reader) (Header, error) {
	b, head, err := peekBatch(r)
	if err != nil {
		return Header{}, err
	}
	return b.header(head), nil
}

// ParseHeader is [PeekHeader] for a batch in memory. head has the whole batch, or at least its first
// [PeekSize] bytes.
func ParseHeader(head []byte) (Header, error) {
	b, err := parseBatch(head)
	if err != nil {
		return Header{}, err
	}
	return b.header(head), nil
}

// header describes the batch that was parsed from head.
func (b batch) header(head []byte) Header {
	h := Header{First: b.first, Last: b.last, Size: b.size, MaxTimestamp: b.maxTimestamp}
	h.Legacy = IsMessage(head)
	h.Epoch = LeaderEpoch(head)
	h.Role = b.role(head)
	h.ProducerID = b.producerID
	h.ProducerEpoch = b.producerEpoch
	if !h.Legacy {
		h.Sparse = uint64(be.Uint32(head[RecordCountAt:])) <= h.Last-h.First
	}
	return h
}
