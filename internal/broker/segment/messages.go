package segment

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

// The layout of Kafka's legacy messages (magic 0 and 1).
const (
	messageMagic0 = 0
	messageMagic1 = 1

	messageHeader0  = 18 // header size, up to and including the attributes
	messageHeader1  = 26 // header size, up to and including the timestamp
	messageMinSize1 = 34 // minimum size: the header and the lengths of key and value
)

// parseMessage decodes the header of a legacy message. The header of a compressed message set
// contains only the set's last offset and highest timestamp.
func parseMessage(h []byte) (Batch, error) {
	be := binary.BigEndian
	header := messageHeader0
	minSize := int64(kafka.MinMessageSize)
	if h[kafka.MagicAt] == messageMagic1 {
		header = messageHeader1
		minSize = messageMinSize1
	}
	if len(h) < header {
		return Batch{}, fmt.Errorf("%w: %d bytes of a message", ErrTorn, len(h))
	}
	offset := int64(be.Uint64(h))
	size := kafka.TotalSize(h)
	switch {
	case size < minSize:
		return Batch{}, fmt.Errorf("%w: a message of %d bytes", ErrNotBatch, size)
	case offset < 0:
		return Batch{}, fmt.Errorf("%w: offset %d", ErrNotBatch, offset)
	}
	b := Batch{Size: size, Base: uint64(offset), Last: uint64(offset), Old: true}
	if h[kafka.MagicAt] == messageMagic1 {
		b.FirstTimestamp = microseconds(int64(be.Uint64(h[kafka.MessageTimestampAt:])))
		b.MaxTimestamp = b.FirstTimestamp
	}
	return b, nil
}

// verifyMessage is the part of verifyKafka that handles a legacy message.
func verifyMessage(w *window, b Batch) error {
	h, err := w.peek(messageHeader0)
	if err != nil {
		return err
	}
	return verifyCRC(w, b.Size, kafka.MagicAt, kafka.BatchCRC(h), crc32.IEEETable)
}
