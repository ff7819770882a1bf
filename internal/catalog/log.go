package catalog

import (
	"cmp"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
)

// Log is a partition's log according to everything in the store. It does not change after the
// catalog has returned it, and its methods send no request. A [Reader] reads its records.
type Log struct {
	Name    string
	Layout  layout.Kind
	TopicID string // empty if nothing in the store says it

	Chain
	// StartKnown is false if no manifest says Start, which is then only where the first upload begins.
	StartKnown bool
	// Limit is the End of an [AttachQuery] or a [PastRange], or 0.
	Limit uint64
	// Watermark is the highest high watermark that a replica recorded; 0 if none did.
	Watermark uint64
	// Running are the running volumes, other than the query's, that have the partition. They can give
	// a broker the records after Next.
	Running []*Volume
	// Uploads has all copies of the segments, also of removed ones. It is nil without [ReadQuery.Uploads].
	Uploads []StoredUpload

	Seeding Seeding
	Iggy    IggyLog
	kafka   KafkaLog
	own     OwnObjects

	startDate time.Time // the earliest time at which the log is known to have had this Start, or zero
	findings  []Finding // sorted
}

// Chain has the records of a log.
type Chain struct {
	// Start is the log start offset. It may be inside the first segment, or beyond all uploads.
	Start uint64
	// Segments are ascending and do not overlap. They are contiguous unless a Gap says otherwise.
	Segments []*Segment
	// Empty lists the base offsets of empty sealed segments.
	Empty []uint64
	// Next is the offset after the last segment. It equals Start if there are no segments,
	// unless the log cleaner has emptied them.
	Next uint64
	// Tail is nil unless the [Query] reads tails and the store has records at or after Next.
	Tail *Tail
	// Compacted is set if the log cleaner has rewritten the log, or may do so. Segments then come
	// from one volume, offsets may be missing inside and between them, and Next may be above the
	// last segment's End plus 1. None of that is a finding.
	Compacted bool

	parts     []*part // ascending; all that have offsets from partsFrom on
	partsFrom uint64
	missing   []*Segment // those in gaps that have no usable copy
}

// Seeding says how well a new replica can be seeded from a log. See [SeedQuery].
type Seeding struct {
	// Private is set if some segments are only in private objects, which a query for a group cannot
	// use.
	Private bool
	// FollowsLeader is set if the log has all segments in the manifest of [SeedQuery.Leader], and the
	// store has their index files.
	FollowsLeader bool
	// ManifestAge is how old the manifest that a compacted log comes from was when the catalog was
	// opened. It is nil if the log does not come from one manifest.
	ManifestAge *time.Duration
}

// Findings returns the ways in which the log may differ from what the cluster had. A read can reveal
// more; see [Reader.Findings].
func (l *Log) Findings() []Finding { return slices.Clone(l.findings) }

// Until returns the highest timestamp in the segments, in microseconds.
func (c *Chain) Until() (last int64) {
	for _, s := range c.Segments {
		last = max(last, s.last)
	}
	return last
}

// Format returns the format of the log's segments.
func (l *Log) Format() segment.Format {
	switch l.Layout {
	case layout.Generic:
		return segment.Generic
	case layout.Iggy:
		return segment.Iggy
	}
	return segment.Kafka
}

// Bytes returns the total size of the segments.
func (c *Chain) Bytes() (n int64) {
	for _, s := range c.Segments {
		n += s.Size
	}
	return n
}

// End returns the offset after the last record of the log, including its tail.
func (c *Chain) End() uint64 {
	if c.Tail != nil {
		return c.Tail.Next
	}
	return c.Next
}

// covers reports whether segments of the log contain both offsets.
func (c *Chain) covers(first, last uint64) bool {
	contains := func(offset uint64) bool {
		i, _ := slices.BinarySearchFunc(c.Segments, offset, func(s *Segment, offset uint64) int {
			return cmp.Compare(s.End, offset)
		})
		return i < len(c.Segments) && c.Segments[i].Start <= offset
	}
	return contains(first) && contains(last)
}

// endBefore removes the segments and the batches of the tail that have records at or after an
// offset. A log that loses a segment also loses its whole tail.
func (c *Chain) endBefore(offset uint64) {
	n := slices.IndexFunc(c.Segments, func(s *Segment) bool { return s.End >= offset })
	if n < 0 {
		c.endTailBefore(offset)
		return
	}
	c.Tail = nil
	c.Next = max(c.Start, min(offset, c.Segments[n].Start))
	c.Segments = c.Segments[:n]
	c.Empty = slices.DeleteFunc(slices.Clone(c.Empty), func(start uint64) bool { return start >= c.Next })
}

// DeletedSince reports whether retention or DeleteRecords may have removed records after a time. The
// store does not record when that happened, only when a mount first noticed it.
func (l *Log) DeletedSince(t time.Time) bool {
	return l.Start > 0 && (l.startDate.IsZero() || !l.startDate.Before(t))
}
