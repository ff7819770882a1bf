package disaster

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// This file encodes and decodes Kafka's files. It shares no decoder with the code under test.

const (
	epochFile         = "leader-epoch-checkpoint"
	topicFile         = "partition.metadata"
	logStartFile      = "log-start-offset-checkpoint"
	highWatermarkFile = "replication-offset-checkpoint"
	recoveryPointFile = "recovery-point-offset-checkpoint"

	abortEntrySize    = 34
	snapshotHeader    = 10
	snapshotEntrySize = 46
)

var be = binary.BigEndian

func segmentFile(base uint64, suffix string) string { return fmt.Sprintf("%020d%s", base, suffix) }

// encode returns the record batch. The serial makes its bytes differ from those of all others.
func (b *batch) encode(serial int) []byte {
	values := make([][]byte, b.next-b.base)
	for i := range values {
		values[i] = fmt.Appendf(nil, "record %d of batch %d", i, serial)
	}
	data := segmenttest.KafkaBatch(b.base, b.time, values)
	if b.kind == commitMarker || b.kind == abortMarker {
		// One record without headers. The key has a version and the marker's type, the value a
		// version and the coordinator epoch.
		record := []byte{32, 0, 0, 0, 8, 0, 0, 0, 0, 12, 0, 0, 0, 0, 0, 0, 0}
		if b.kind == commitMarker {
			record[8] = 1
		}
		be.PutUint32(record[12:], uint32(serial))
		data = append(data[:61], record...)
		data[22] |= 0x20
	}
	if b.kind != plainData {
		data[22] |= 0x10
		be.PutUint64(data[43:], uint64(b.producer))
		be.PutUint16(data[51:], uint16(b.producerEpoch))
	}
	if b.kind == transactionalData {
		be.PutUint32(data[53:], uint32(b.base))
	}
	be.PutUint32(data[12:], uint32(b.epoch))
	segmenttest.KafkaSeal(data)
	return data
}

// splitBatches splits the bytes of a segment by the batches' length fields.
func splitBatches(data []byte) (parts [][]byte) {
	for len(data) > 0 {
		size := len(data)
		if size >= 12 {
			size = min(size, 12+int(be.Uint32(data[8:])))
		}
		parts, data = append(parts, data[:size]), data[size:]
	}
	return parts
}

func logBytes(batches []*batch) (data []byte) {
	for _, b := range batches {
		data = append(data, b.data...)
	}
	return data
}

// offsetIndex has an entry for each batch but the first.
func offsetIndex(base uint64, batches []*batch) (index []byte) {
	position := 0
	for _, b := range batches {
		if position > 0 {
			index = be.AppendUint32(be.AppendUint32(index, uint32(b.next-1-base)), uint32(position))
		}
		position += len(b.data)
	}
	return index
}

func timeIndex(base uint64, batches []*batch) []byte {
	if len(batches) == 0 {
		return nil
	}
	last := batches[len(batches)-1]
	newest := last.time.Add(time.Duration(last.next-1-last.base) * time.Millisecond)
	return be.AppendUint32(be.AppendUint64(nil, uint64(newest.UnixMilli())), uint32(last.next-1-base))
}

// abortEntry is an entry of a .txnindex.
type abortEntry struct {
	producer            int64
	first, last, stable uint64
}

func abortEntries(batches []*batch) (entries []abortEntry) {
	for _, b := range batches {
		if b.kind == abortMarker {
			stable := slices.Min(append(slices.Collect(maps.Values(b.open)), b.next))
			entries = append(entries, abortEntry{b.producer, b.prev.open[b.producer], b.base, stable})
		}
	}
	return entries
}

func transactionIndex(batches []*batch) (index []byte) {
	for _, e := range abortEntries(batches) {
		index = be.AppendUint16(index, 0)
		for _, field := range []uint64{uint64(e.producer), e.first, e.last, e.stable} {
			index = be.AppendUint64(index, field)
		}
	}
	return index
}

func parseTransactionIndex(index []byte) (entries []abortEntry) {
	for e := range slices.Chunk(index[:len(index)/abortEntrySize*abortEntrySize], abortEntrySize) {
		entries = append(entries, abortEntry{int64(be.Uint64(e[2:])), be.Uint64(e[10:]), be.Uint64(e[18:]), be.Uint64(e[26:])})
	}
	return entries
}

// producerSnapshot is the .snapshot of the offset after tip. It lists the open transactions, and all producers
// whose transactions span partitions.
func producerSnapshot(tip *batch) []byte {
	open, epochs := map[int64]uint64{}, map[int64]int16{}
	for _, b := range filter(tip.since(0), func(b *batch) bool { return b.producer >= firstSpanningProducer }) {
		open[b.producer], epochs[b.producer] = math.MaxUint64, b.producerEpoch // -1 stands for no transaction
	}
	maps.Copy(open, tip.openTransactions())

	data := be.AppendUint32([]byte{0, 1, 0, 0, 0, 0}, uint32(len(open)))
	for _, producer := range slices.Sorted(maps.Keys(open)) {
		entry := make([]byte, snapshotEntrySize)
		be.PutUint64(entry, uint64(producer))
		be.PutUint16(entry[8:], uint16(epochs[producer]))
		be.PutUint64(entry[14:], open[producer]) // last offset
		be.PutUint64(entry[26:], uint64(tip.time.UnixMilli()))
		be.PutUint64(entry[38:], open[producer]) // first offset of the open transaction
		data = append(data, entry...)
	}
	be.PutUint32(data[2:], crc32.Checksum(data[6:], crc32.MakeTable(crc32.Castagnoli)))
	return data
}

// parseSnapshot returns the first offsets of the open transactions, by producer.
func parseSnapshot(data []byte) (open map[int64]uint64, ok bool) {
	if len(data) < snapshotHeader || len(data) != snapshotHeader+snapshotEntrySize*int(be.Uint32(data[6:])) {
		return nil, false
	}
	open = map[int64]uint64{}
	for entry := range slices.Chunk(data[snapshotHeader:], snapshotEntrySize) {
		if first := be.Uint64(entry[38:]); int64(first) >= 0 {
			open[int64(be.Uint64(entry))] = first
		}
	}
	return open, be.Uint32(data[2:]) == crc32.Checksum(data[6:], crc32.MakeTable(crc32.Castagnoli))
}

// checkpointFile has the format of all of Kafka's checkpoints.
func checkpointFile(lines []string) []byte {
	return fmt.Appendf(nil, "0\n%d\n%s", len(lines), strings.Join(append(lines, ""), "\n"))
}

func checkpointLines(data []byte) []string {
	lines := strings.Split(strings.TrimSpace(string(data)), "\n")
	return lines[min(2, len(lines)):]
}

func offsetLine(partition string, offset uint64) string {
	return fmt.Sprintf("%s %d", strings.Replace(partition, "-", " ", 1), offset)
}

// parseOffsets returns the offsets of a checkpoint in the root, by partition name.
func parseOffsets(data []byte) map[string]uint64 {
	offsets := map[string]uint64{}
	for _, line := range checkpointLines(data) {
		var topic, number string
		var offset uint64
		if _, err := fmt.Sscan(line, &topic, &number, &offset); err == nil {
			offsets[topic+"-"+number] = offset
		}
	}
	return offsets
}

// epochEntry is a line of leader-epoch-checkpoint.
type epochEntry struct {
	epoch int
	first uint64
}

func epochCheckpoint(entries []epochEntry) []byte {
	var lines []string
	for _, e := range entries {
		lines = append(lines, fmt.Sprintf("%d %d", e.epoch, e.first))
	}
	return checkpointFile(lines)
}

func parseEpochs(data []byte) (entries []epochEntry) {
	for _, line := range checkpointLines(data) {
		var e epochEntry
		if _, err := fmt.Sscan(line, &e.epoch, &e.first); err == nil {
			entries = append(entries, e)
		}
	}
	return entries
}
