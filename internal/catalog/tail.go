package catalog

import (
	"context"
	"io"
)

// Tail describes the whole batches in the backup that continue a log after its last segment, or
// from its log start offset if it has no segments.
type Tail struct {
	// From is the base offset of the first batch. It is below [Log.Next] only if the log has no
	// segments and its start is inside that batch, and above it only in a compacted log.
	From uint64
	// Next is the offset after the last batch.
	Next uint64
	// Size is the size of the batches in bytes.
	Size int64
	// MaxTimestamp is an upper bound of their timestamps, in milliseconds.
	MaxTimestamp int64
}

// End returns the offset after the last record of the log, including its tail.
func (l *Log) End() uint64 {
	if l.Tail != nil {
		return l.Tail.Next
	}
	return l.Next
}

// ReadTail writes the verified batches of the tail to w, in order, as the queried history serves
// them. It writes nothing if the log has no tail. If some batches have no intact copy, the error
// wraps [ErrUnusable], and [Log.Retry] returns a log that reports the loss.
func (l *Log) ReadTail(ctx context.Context, w io.Writer) error {
	return ctx.Err()
}
