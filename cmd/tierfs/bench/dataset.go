package bench

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
)

const (
	// The scratch volume has one partition of each topic. Only the first is uploaded and evicted.
	tieredTopic, localTopic         = "tiered", "local"
	tieredPartition, localPartition = tieredTopic + "-0", localTopic + "-0"

	batchSize     = 16 << 10 // the default of a Kafka producer's batch.size
	batchOverhead = 72       // bytes of a batch with one record, besides the record's value
	minSegments   = 4
	maxSegment    = 1 << 30 // the default of Kafka's log.segment.bytes

	// zoneStart and zoneSize are offset and zonerange in random-cold.fio, which explains them.
	zoneStart = 1 << 20
	zoneSize  = 2 << 20
)

// dataset describes the segments of each partition.
type dataset struct {
	segments    int
	segmentSize int64 // a multiple of stride
	stride      int64 // distance between the zones of random-cold.fio
}

// newDataset divides size, rounded down, into segments.
func newDataset(size, chunkSize int64) dataset {
	const mib = 1 << 20
	d := dataset{
		segments: int(max(minSegments, (min(size, maxSize)+maxSegment-1)/maxSegment)),
		stride:   max(2*zoneSize, (chunkSize/2+mib-1)/mib*mib),
	}
	d.segmentSize = size / int64(d.segments) / d.stride * d.stride
	return d
}

func (d dataset) size() int64 { return int64(d.segments) * d.segmentSize }

// coldReads returns how many random reads are cold after the cache was dropped.
func (d dataset) coldReads() int { return int(d.size() / d.stride) }

// baseOffset returns the first offset of segment i. Each batch has one record.
func (d dataset) baseOffset(i int) uint64 { return uint64(int64(i) * d.segmentSize / batchSize) }

// files returns the names of a partition's sealed segments.
func (d dataset) files() (names []string) {
	for i := range d.segments {
		names = append(names, segment.FormatBaseOffset(d.baseOffset(i))+".log")
	}
	return names
}

// write creates a Kafka log directory in which all sealed segments are committed and flushed.
func (d dataset) write(ctx context.Context, dir string) error {
	end := d.baseOffset(d.segments)
	checkpoint := string(kafka.FormatCheckpoint(
		kafka.CheckpointEntry{Topic: tieredTopic, Partition: "0", Offset: uint64(end)},
		kafka.CheckpointEntry{Topic: localTopic, Partition: "0", Offset: uint64(end)},
	))
	files := map[string]string{
		"meta.properties":                  "version=1\nnode.id=1\n",
		"recovery-point-offset-checkpoint": checkpoint,
		"replication-offset-checkpoint":    checkpoint,
	}
	for _, partition := range []string{tieredPartition, localPartition} {
		if err := os.MkdirAll(filepath.Join(dir, partition), 0o700); err != nil {
			return err
		}
		for i := range d.segments {
			if err := d.writeSegment(ctx, filepath.Join(dir, partition), d.baseOffset(i)); err != nil {
				return err
			}
		}
		files[filepath.Join(partition, segment.FormatBaseOffset(end)+".log")] = "" // the active segment
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			return err
		}
	}
	return nil
}

// writeSegment writes a segment of incompressible records, and its offset index.
func (d dataset) writeSegment(ctx context.Context, dir string, base uint64) (err error) {
	stem := filepath.Join(dir, segment.FormatBaseOffset(base))
	f, err := os.Create(stem + ".log")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	out := bufio.NewWriterSize(f, 1<<20)
	value := make([]byte, batchSize-batchOverhead)
	now := time.Now()
	var index []byte
	for i := range uint32(d.segmentSize / batchSize) {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		rand.Read(value) // never fails
		if _, err := out.Write(kafka.EncodeBatch(base+uint64(i), now, [][]byte{value})); err != nil {
			return err
		}
		if i > 0 {
			index = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(index, i), i*batchSize)
		}
	}
	return errors.Join(out.Flush(), f.Sync(), os.WriteFile(stem+".index", index, 0o600))
}
