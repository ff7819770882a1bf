package segment

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
)

// The layout of Kafka's legacy messages (magic 0 and 1); see the package comment.
const (
	messageMagic0 = 0
	messageMagic1 = 1

	messageMagicAt   = 16
	messageCRCFrom   = 16 // the checksum covers the message from this byte on
	messageHeader0   = 18 // header size, up to and including the attributes
	messageHeader1   = 26 // header size, up to and including the timestamp
	messageMinSize0  = 26 // minimum size: the header and the lengths of key and value
	messageMinSize1  = 34
	messageTimestamp = 18
)

// isMessage reports whether h is the header of a legacy message rather than a record batch. h must
// have at least 17 bytes.
func isMessage(h []byte) bool { return h[messageMagicAt] < kafkaMagic }

// parseMessage decodes the header of a legacy message. The header of a compressed message set
// contains only the set's last offset and highest timestamp.
func parseMessage(h []byte) (Batch, error) {
	be := binary.BigEndian
	header := messageHeader0
	minSize := int64(messageMinSize0)
	if h[messageMagicAt] == messageMagic1 {
		header = messageHeader1
		minSize = messageMinSize1
	}
	if len(h) < header {
		return Batch{}, fmt.Errorf("%w: %d bytes of a message", ErrTorn, len(h))
	}
	offset := int64(be.Uint64(h))
	size := kafkaPrefixSize + int64(int32(be.Uint32(h[8:])))
	switch {
	case size < minSize:
		return Batch{}, fmt.Errorf("%w: a message of %d bytes", ErrNotBatch, size)
	case offset < 0:
		return Batch{}, fmt.Errorf("%w: offset %d", ErrNotBatch, offset)
	}
	b := Batch{Size: size, Base: uint64(offset), Last: uint64(offset), Old: true}
	if h[messageMagicAt] == messageMagic1 {
		b.FirstTimestamp = microseconds(int64(be.Uint64(h[messageTimestamp:])))
		b.MaxTimestamp = b.FirstTimestamp
	}
	return b, nil
}

// verifyMessage is the part of verifyKafka that handles a legacy message.
func verifyMessage(w *window, b Batch) error {
	h, err := w.peek(messageCRCFrom)
	if err != nil {
		return err
	}
	return verifyCRC(w, b.Size, messageCRCFrom, binary.BigEndian.Uint32(h[kafkaPrefixSize:]), crc32.IEEETable)
}
