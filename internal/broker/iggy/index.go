package iggy

import (
	"encoding/binary"
	"io"

	"github.com/tierfs/tierfs/internal/broker/segment"
)

const (
	// indexEntry is the size of an index entry in bytes: offset, timestamp and position.
	indexEntry = 24
	// indexInterval is the least distance between two entries of a rebuilt index, in bytes.
	indexInterval = 64 << 10
)

// IndexFits reports whether an index has whole entries, and all of them are within the segment.
func IndexFits(index []byte, size int64) bool {
	_, err := segment.Boundaries(index, size, segment.Iggy)
	return err == nil && len(index) > 0 && len(index)%indexEntry == 0
}

// BuildIndex verifies a segment and returns an index for it, or nil and an error.
func BuildIndex(log io.Reader, size int64, start uint64) (index []byte, err error) {
	next := int64(0)
	_, err = segment.Walk(log, size, start, segment.Iggy, func(b segment.Batch) error {
		if b.Position >= next {
			for _, field := range []uint64{b.Base, uint64(b.FirstTimestamp), uint64(b.Position)} {
				index = binary.LittleEndian.AppendUint64(index, field)
			}
			next = b.Position + indexInterval
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return index, nil
}
