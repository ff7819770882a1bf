package reader

import (
	"io"
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/marker"
)

// A producer snapshot has the first offset of each open transaction, but not its position. Kafka
// therefore looks up the oldest such offset when it opens a log, and again in every append, under
// the log's lock. If the transaction began before the log start, Kafka looks up the log start
// instead, which retention moves from one segment to the next. The start files of Kafka's segments
// have the pages that these lookups read.

// LogStartFile is Kafka's checkpoint of the log start offsets that are inside a segment.
const LogStartFile = "log-start-offset-checkpoint"

// Transactions is what determines Kafka's lookups in one partition.
type Transactions struct {
	open     []kafka.Transaction // ascending by first offset
	logStart uint64              // 0 unless the checkpoint has an entry
}

// LookupsIn returns the offsets that Kafka may look up in a segment, in ascending order.
func (t Transactions) LookupsIn(rec marker.Marker) (offsets []uint64) {
	for _, open := range t.open {
		offset := max(open.FirstOffset, t.logStart, rec.Start)
		if offset <= rec.End {
			offsets = append(offsets, offset)
		}
	}
	return slices.Compact(offsets)
}

// ReadSnapshot returns the transactions that are open at the base offset of a segment.
func ReadSnapshot(dir int, start uint64) ([]kafka.Transaction, error) {
	snapshot, err := durable.ReadFile(dir, segment.FormatBaseOffset(start)+bucket.SnapshotSuffix, maxIndex)
	if err != nil {
		return nil, err
	}
	return kafka.OpenTransactions(snapshot)
}

// Any reports whether a transaction is open.
func (t Transactions) Any() bool { return len(t.open) > 0 }

// OpenTransactions returns the transactions that Kafka may find open after a restart or a
// truncation. starts are the base offsets to which Kafka may go back, in ascending order. It reads
// the oldest of their snapshots, and like Kafka it skips snapshots that are missing or damaged.
func (s *StartFiles) OpenTransactions(dir int, partition layout.Partition, starts []uint64) (t Transactions) {
	for _, start := range starts {
		var err error
		t.open, err = ReadSnapshot(dir, start)
		if err == nil {
			break
		}
	}
	if t.Any() {
		logStarts, _ := s.disk.Checkpoint(LogStartFile) // without it, Kafka uses the first segment
		t.logStart = logStarts.Offsets[partition]
	}
	return t
}

// lookupRanges returns the ranges that Kafka reads to find offsets in a segment, as far as they fit
// into a start file. The earliest transaction comes first, and matters most.
func lookupRanges(index []byte, log io.ReaderAt, rec marker.Marker, offsets []uint64) (ranges []layout.Range, err error) {
	found, err := segment.KafkaSegment{Log: log, Size: rec.Size, Base: rec.Start, Index: index}.LookupRanges(offsets)
	budget := int64(backing.MaxStart)
	for _, r := range found {
		r.Length = min(r.Length, budget)
		budget -= r.Length
		if r.Length > 0 {
			ranges = append(ranges, layout.Range(r))
		}
	}
	return ranges, err
}
