package estimate

import (
	"errors"
	"io"
	"io/fs"
	"math"
	"path/filepath"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/volume/retention"
)

func (p *partition) file(s logSegment, suffix string) string {
	return filepath.Join(p.fullPath(), segment.FormatBaseOffset(s.start)+suffix)
}

// lastRecord returns the time from which the age of a sealed segment counts.
func (p *partition) lastRecord(s logSegment, now time.Time) (time.Time, error) {
	stamp, err := p.maxTimestamp(s)
	if last, ok := retention.LastRecord(stamp, now); ok {
		return last, nil
	}
	return s.modified, ioError(err)
}

// firstRecord returns the time of a segment's first record, or else that of its last write.
func (p *partition) firstRecord(s logSegment, now time.Time) (time.Time, error) {
	log, err := open(p.file(s, bucket.LogSuffix), 0)
	if err != nil {
		return s.modified, ioError(err)
	}
	defer log.Close()
	var stamp int64
	err = segment.Headers(log, 0, s.size, p.root.broker.Format(), func(b segment.Batch) error {
		stamp = b.MaxTimestamp
		return io.EOF // one batch is enough
	})
	if first, ok := retention.LastRecord(stamp, now); ok {
		return first, nil
	}
	return s.modified, ioError(err)
}

// ioError returns err if it is a failure to read a file that still exists. A damaged or deleted
// segment does not fail the estimate: tierfs also uploads a damaged segment as it is.
func ioError(err error) error {
	if _, ok := errors.AsType[*fs.PathError](err); ok && !vanished(err) {
		return err
	}
	return nil
}

// maxTimestamp returns the largest timestamp of a sealed segment in microseconds, or 0 if it has
// none. A mount finds it by reading the whole segment for the upload, which is too slow here.
func (p *partition) maxTimestamp(s logSegment) (int64, error) {
	switch p.root.broker.Format() {
	case segment.Generic:
		return 0, nil
	case segment.Kafka:
		if stamp, err := readTimeIndex(p.file(s, bucket.TimeIndexSuffix)); stamp > 0 || ioError(err) != nil {
			return stamp, err
		}
	}
	return p.tailTimestamp(s)
}

// timeIndexEntry is the size of an entry in Kafka's time index: milliseconds i64, offset i32.
const timeIndexEntry = kafka.TimeEntrySize

// readTimeIndex returns the last timestamp of a time index. When Kafka rolls a segment, it appends
// the segment's largest timestamp to the index and trims the file.
func readTimeIndex(path string) (int64, error) {
	f, err := open(path, 0)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return lastTimestamp(f, info.Size())
}

// lastTimestamp decodes the last entry of a time index, in microseconds. 0 means that there is none.
func lastTimestamp(index io.ReaderAt, size int64) (int64, error) {
	if size == 0 || size%timeIndexEntry != 0 {
		return 0, nil
	}
	var entry [timeIndexEntry]byte
	if _, err := index.ReadAt(entry[:], size-timeIndexEntry); err != nil {
		return 0, err
	}
	ms := kafka.TimeIndex(entry[:]).At(0).Timestamp
	return min(max(ms, 0), math.MaxInt64/1000) * 1000, nil
}

// tailTimestamp returns the largest timestamp of the batches from the last index entry on. That is
// exact for Iggy, whose server assigns ascending timestamps.
func (p *partition) tailTimestamp(s logSegment) (stamp int64, err error) {
	broker := p.root.broker
	index, err := readFile(p.file(s, broker.IndexSuffix()))
	if err := ioError(err); err != nil {
		return 0, err
	}
	var from int64
	if starts, err := segment.Boundaries(index, s.size, broker.Format()); err == nil {
		from = starts[len(starts)-1]
	}
	log, err := open(p.file(s, bucket.LogSuffix), 0)
	if err != nil {
		return 0, err
	}
	defer log.Close()
	err = segment.Headers(log, from, s.size, broker.Format(), func(b segment.Batch) error {
		stamp = max(stamp, b.MaxTimestamp)
		return nil
	})
	if err != nil {
		return 0, err
	}
	return stamp, nil
}
