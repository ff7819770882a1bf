package kafka

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
)

// ErrCorrupt reports that a snapshot or a segment is damaged, as opposed to unreadable.
var ErrCorrupt = errors.New("corrupt Kafka data")

// A Transaction has written records to a partition, but no commit or abort marker yet.
type Transaction struct {
	ProducerID    int64
	ProducerEpoch int16
	// CoordinatorEpoch is that of the producer's last known marker, or -1.
	CoordinatorEpoch int32
	FirstOffset      uint64
}

// A snapshot is a version (i16), the CRC-32C of the rest (u32), a count (i32) and the entries.
const (
	snapshotVersion    = 1
	snapshotCRCAt      = 2
	snapshotCountAt    = 6
	snapshotHeaderSize = 10

	entryEpochAt       = 8
	entryCoordinatorAt = 34
	entryFirstOffsetAt = 38
	entrySize          = 46
)

var (
	be         = binary.BigEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// OpenTransactions returns the open transactions in the content of a producer .snapshot file,
// ascending by FirstOffset. Every error wraps ErrCorrupt.
func OpenTransactions(snapshot []byte) ([]Transaction, error) {
	if len(snapshot) < snapshotHeaderSize {
		return nil, fmt.Errorf("%w: a producer snapshot of %d bytes", ErrCorrupt, len(snapshot))
	}
	if version := be.Uint16(snapshot); version != snapshotVersion {
		return nil, fmt.Errorf("%w: a producer snapshot of unknown version %d", ErrCorrupt, version)
	}
	if crc32.Checksum(snapshot[snapshotCountAt:], castagnoli) != be.Uint32(snapshot[snapshotCRCAt:]) {
		return nil, fmt.Errorf("%w: the producer snapshot fails its checksum", ErrCorrupt)
	}
	count := int64(be.Uint32(snapshot[snapshotCountAt:]))
	entries := snapshot[snapshotHeaderSize:]
	if count*entrySize != int64(len(entries)) {
		return nil, fmt.Errorf("%w: a producer snapshot with %d entries in %d bytes",
			ErrCorrupt, count, len(entries))
	}
	var open []Transaction
	for entry := range slices.Chunk(entries, entrySize) {
		if first := int64(be.Uint64(entry[entryFirstOffsetAt:])); first >= 0 {
			open = append(open, Transaction{
				ProducerID:       int64(be.Uint64(entry)),
				ProducerEpoch:    int16(be.Uint16(entry[entryEpochAt:])),
				CoordinatorEpoch: int32(be.Uint32(entry[entryCoordinatorAt:])),
				FirstOffset:      uint64(first),
			})
		}
	}
	slices.SortFunc(open, byFirstOffset)
	return open, nil
}

// HasTransactionalProducers reports whether a producer snapshot is intact, and has a producer with an
// open or an ended transaction.
func HasTransactionalProducers(snapshot []byte) bool {
	open, err := OpenTransactions(snapshot)
	if err != nil {
		return false
	}
	for entry := range slices.Chunk(snapshot[snapshotHeaderSize:], entrySize) {
		if int32(be.Uint32(entry[entryCoordinatorAt:])) >= 0 { // only a marker sets this epoch
			return true
		}
	}
	return len(open) > 0
}

func byFirstOffset(a, b Transaction) int {
	return cmp.Or(cmp.Compare(a.FirstOffset, b.FirstOffset), cmp.Compare(a.ProducerID, b.ProducerID))
}
