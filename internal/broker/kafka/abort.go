package kafka

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"
)

// AbortBatch returns the control batch that aborts a transaction, with leader epoch 0. timestamp is
// in milliseconds.
func AbortBatch(t Transaction, offset uint64, timestamp int64) []byte {
	return markerBatch(abortMarker, t, offset, timestamp)
}

// CommitBatch is like [AbortBatch], but commits the transaction.
func CommitBatch(t Transaction, offset uint64, timestamp int64) []byte {
	return markerBatch(commitMarker, t, offset, timestamp)
}

func markerBatch(kind uint16, t Transaction, offset uint64, timestamp int64) []byte {
	const keySize, valueSize = 4, 6
	record := []byte{0, 0, 0} // attributes, timestamp delta, offset delta
	record = binary.AppendVarint(record, keySize)
	record = be.AppendUint16(be.AppendUint16(record, 0), kind) // version, type
	record = binary.AppendVarint(record, valueSize)
	record = be.AppendUint32(be.AppendUint16(record, 0), uint32(max(t.CoordinatorEpoch, 0)))
	record = append(record, 0) // no headers

	b := make([]byte, HeaderSize)
	b = append(binary.AppendVarint(b, int64(len(record))), record...)
	be.PutUint64(b, offset)
	b[MagicAt] = BatchMagic
	be.PutUint16(b[AttributesAt:], Transactional|Control)
	be.PutUint64(b[BaseTimestampAt:], uint64(timestamp))
	be.PutUint64(b[MaxTimestampAt:], uint64(timestamp))
	be.PutUint64(b[ProducerIDAt:], uint64(t.ProducerID))
	be.PutUint16(b[ProducerEpochAt:], uint16(t.ProducerEpoch))
	be.PutUint32(b[BaseSequenceAt:], ^uint32(0)) // a marker has no sequence number
	be.PutUint32(b[RecordCountAt:], 1)
	SealBatch(b)
	return b
}

// EmptyBatch returns a batch without records and without a leader epoch, as the log cleaner may
// leave one. A consumer continues after its last offset, which is at most MaxInt32 above the first.
func EmptyBatch(first, last uint64) []byte {
	b := bytes.Repeat([]byte{0xff}, HeaderSize) // the epoch, the timestamps and the producer are -1
	be.PutUint64(b, first)
	b[MagicAt] = BatchMagic
	be.PutUint16(b[AttributesAt:], 0)
	be.PutUint32(b[LastDeltaAt:], uint32(last-first))
	be.PutUint32(b[RecordCountAt:], 0)
	SealBatch(b)
	return b
}

// EmptySnapshot returns the content of a producer .snapshot file without producers.
func EmptySnapshot() []byte { return SnapshotOf(nil) }

// SnapshotOf returns the content of a producer .snapshot file that has only these open transactions.
// It has no sequence numbers, so their producers must not send again.
func SnapshotOf(open []Transaction) []byte {
	b := make([]byte, snapshotHeaderSize)
	be.PutUint16(b, snapshotVersion)
	be.PutUint32(b[snapshotCountAt:], uint32(len(open)))
	for _, t := range open {
		entry := bytes.Repeat([]byte{0xff}, entrySize) // a last offset of -1 stands for no batch
		be.PutUint64(entry, uint64(t.ProducerID))
		be.PutUint16(entry[entryEpochAt:], uint16(t.ProducerEpoch))
		be.PutUint32(entry[entryCoordinatorAt:], uint32(t.CoordinatorEpoch))
		be.PutUint64(entry[entryFirstOffsetAt:], t.FirstOffset)
		b = append(b, entry...)
	}
	be.PutUint32(b[snapshotCRCAt:], crc32.Checksum(b[snapshotCountAt:], castagnoli))
	return b
}

// OpenAfter verifies a stream of batches of any length, and returns the transactions that are open
// after it, ascending by FirstOffset. open has those that are open before it, and is not modified.
func OpenAfter(r io.Reader, open []Transaction) ([]Transaction, error) {
	s := replay{coordinators: map[int64]int32{}}
	s.Open = slices.SortedFunc(slices.Values(open), byFirstOffset)
	for in := bufio.NewReaderSize(r, bufferSize); ; {
		switch b, err := readBatch(in); {
		case err == io.EOF:
			return s.Open, nil
		case err != nil:
			return nil, err
		case b.transactional || b.ends:
			s.track(b)
			s.Aborted = s.Aborted[:0]
		}
	}
}
