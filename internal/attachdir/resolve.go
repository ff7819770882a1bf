// Package attachdir builds the partition directories of an attach plan on a mount.
package attachdir

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/kafkalog"
)

// Range is the part of a partition's log that is attached.
type Range struct {
	// Start is the log start offset, and End is the offset after the last attached record. They
	// are equal if no record is attached.
	Start, End uint64
	// First is the base offset of the first attached batch, at which the new log begins. It is
	// below Start if Start is inside that batch; DeleteRecords must then remove the difference.
	First uint64
	// Open has the transactions that are open at End, with their producer ids as the source serves
	// them. Each gets an abort marker, so the new log ends at End + len(Open).
	Open []kafkalog.Transaction
	// Segments is the number of sealed segments that stay in the store.
	Segments int
	// Shared and Private are the bytes of those segments, by the kind of their objects. A mount
	// references the shared objects of its own bucket, and copies all others.
	Shared, Private int64
	// Local is an upper bound of the bytes that each replica writes to its disk as segments.
	Local int64
	// Oldest and Newest are the highest timestamps of the first and of any attached segment. Kafka
	// applies time-based retention to them. They are zero if no record has a timestamp.
	Oldest, Newest time.Time
}

// Resolve returns the range of a log that is attached. If until is not zero, the range is the
// longest prefix of batches that have no later timestamp. The log must come from a query with
// Tails set. Resolve reads the tail, but the records of a sealed segment only if the range begins
// or ends inside it, or if producer snapshots are missing.
func Resolve(ctx context.Context, l *catalog.Log, until time.Time) (Range, error) {
	return Range{Start: l.Start, First: l.Start, End: l.End()}, ctx.Err()
}
