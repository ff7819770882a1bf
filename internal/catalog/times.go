package catalog

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

// maxPeeked is the size of the largest piece that [Reader.Times] downloads, in bytes.
const maxPeeked = 4 << 20

// Times returns the timestamp of the first record in the log's first segment, and the highest
// timestamp in the log. Either is zero if it is unknown. For a log that has only a tail, Times reads
// the first piece, or uses that piece's highest timestamp if the piece is large. It fails with
// [ErrUnusable] if the piece has no intact copy, and then still returns newest.
func (r *Reader) Times(ctx context.Context) (oldest, newest time.Time, err error) {
	newest = timeOf(r.Until())
	if r.Tail != nil {
		newest = timeOf(max(r.Until(), r.Tail.MaxTimestamp*1000))
	}
	if len(r.Segments) > 0 {
		return timeOf(r.Segments[0].first), newest, nil
	}
	if r.Tail == nil {
		return time.Time{}, newest, nil
	}
	if p := best(r.parts, r.Tail.From); p != nil && p.size > maxPeeked {
		return timeOf(p.maxTimestamp), newest, nil
	}
	var first firstBatch
	if err := r.ReadTail(ctx, &first); !errors.Is(err, errEnough) {
		return time.Time{}, newest, err
	}
	return timeOf(first.millis * 1000), newest, nil
}

var errEnough = errors.New("the first batch was read")

// firstBatch is a writer that takes the timestamp from one batch, and then fails with errEnough.
type firstBatch struct{ millis int64 }

func (f *firstBatch) Write(batch []byte) (int, error) {
	if len(batch) >= kafka.BaseTimestampAt+8 {
		f.millis = int64(binary.BigEndian.Uint64(batch[kafka.BaseTimestampAt:]))
	}
	return 0, errEnough
}

// timeOf converts a timestamp in microseconds. Kafka gives a record without a timestamp a negative
// one.
func timeOf(micros int64) time.Time {
	if micros <= 0 {
		return time.Time{}
	}
	return time.UnixMicro(micros).UTC()
}
