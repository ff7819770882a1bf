// Package retention decides which sealed segments stay on the local disk. The evictor and
// `tierfs estimate` both use it, so that an estimate matches what a mount does.
package retention

import (
	"math"
	"time"
)

// Unlimited as the size or age of a Rule is no limit.
const Unlimited = math.MaxInt64

// Rule is the local retention of a topic. evict.Rule converts to it and documents the fields.
type Rule struct {
	Tiered       bool
	Age          time.Duration
	Size         int64
	PerPartition bool
}

// Limit returns how many bytes each partition may keep local, given the topic's number of
// partitions.
func (r Rule) Limit(partitions int) int64 {
	if r.PerPartition || r.Size == Unlimited {
		return r.Size
	}
	return r.Size / int64(max(partitions, 1))
}

// Keeps reports whether the oldest local segment of a partition stays, and with it all later
// segments. last is the time of its last record, and local is the size of all local segments.
func (r Rule) Keeps(last time.Time, local int64, partitions int, now time.Time) bool {
	return local <= r.Limit(partitions) && last.Add(r.Age).After(now)
}

// LastRecord converts the largest timestamp of a segment, in microseconds. ok is false if the
// timestamp is missing or in the future: the segment's age then counts from its last write.
func LastRecord(maxTimestamp int64, now time.Time) (last time.Time, ok bool) {
	last = time.UnixMicro(maxTimestamp)
	return last, maxTimestamp > 0 && !last.After(now)
}
