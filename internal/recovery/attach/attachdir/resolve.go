package attachdir

import (
	"context"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// Range is the part of a partition's log that is attached.
type Range struct {
	// Start is the log start offset, and End is the offset after the last attached record. They
	// are equal if no record is attached.
	Start, End uint64
	// First is the base offset of the first attached batch, at which the new log begins. It is
	// below Start if Start is inside that batch; DeleteRecords must then remove the difference.
	First uint64
	// PointEpoch is [attachplan.Partition.PointEpoch].
	PointEpoch *int32
	// Aborts and Commits have the transactions that are open at End, with their producer ids as the
	// source serves them. Each gets a marker, which takes one offset.
	Aborts, Commits []attachplan.Transaction
	// TransactionsEnd is the offset after the last batch or marker of a transaction, or 0 if none is
	// known. A sealed segment counts as a whole if [catalog.Transactions.InUse] is true.
	TransactionsEnd uint64
	// Segments is the number of sealed segments that stay in the store.
	Segments int
	// Shared and Private are the bytes of those segments, by the kind of their objects. A mount
	// references the shared objects of its own bucket, and copies all others.
	Shared, Private int64
	// Unencrypted is the part of Shared that is in objects without encryption.
	Unencrypted int64
	// Local is an upper bound of the bytes that each replica writes to its disk as segments.
	Local int64
	// Oldest and Newest are the highest timestamps of the first and of any attached segment. Kafka
	// applies time-based retention to them. They are zero if no record has a timestamp.
	Oldest, Newest time.Time
	// Excluded is the highest timestamp of the first batch that is too late, or zero.
	Excluded time.Time
	// Compaction is the range's [catalog.Reader.CompactionDigest].
	Compaction string
	// Losses say why the range may lack records that the source had at its end.
	Losses []string

	wholeEnd uint64              // the offset after the last segment that stays in the store
	open     []kafka.Transaction // at End
	skips    bool                // records are missing in the piece that --until or --at has shortened
}

// Resolve returns the range of a log that is attached. If until is not zero, the range is the
// longest prefix of batches that have no later timestamp. The log must come from a query with
// Tails set. Resolve reads the tail, but the records of a sealed segment only if the range begins
// or ends inside it, or if producer snapshots are missing.
func Resolve(ctx context.Context, l *catalog.Reader, until time.Time) (Range, error) {
	b := bounds{start: l.Start, end: max(l.Start, l.End()), until: noTimeLimit}
	if l.Limit > 0 {
		b.end = min(b.end, max(l.Start, l.Limit))
	}
	if !until.IsZero() {
		b.until = until.UnixMilli()
	}
	r := Range{Start: b.start, First: b.start, End: b.end}
	unknownAt := -1 // the index of the piece before which r.open has yet to be looked up
	for _, p := range pieces(l, b) {
		if p.whole(b) {
			r.addWhole(p)
			unknownAt = p.index + 1
			continue
		}
		late, err := r.addLocal(ctx, p, b)
		if err != nil {
			return Range{}, fmt.Errorf("%s: %w", l.Name, err)
		}
		unknownAt = -1
		if late {
			break
		}
	}
	var err error
	r.Compaction, err = l.CompactionDigest(ctx, r.End)
	if err != nil {
		return Range{}, fmt.Errorf("%s: %w", l.Name, err)
	}
	if r.Segments == 0 && r.Local == 0 {
		r.open = nil
	} else if unknownAt >= 0 {
		r.open, err = l.Transactions.OpenBefore(ctx, unknownAt)
		if err != nil {
			return Range{}, fmt.Errorf("%s: find the open transactions: %w", l.Name, err)
		}
	}
	r.addSealedTransactions(l)
	for _, t := range r.open {
		planned := attachplan.Transaction{
			ProducerID: t.ProducerID, ProducerEpoch: t.ProducerEpoch, CoordinatorEpoch: t.CoordinatorEpoch, FirstOffset: int64(t.FirstOffset),
		}
		switch committed, err := l.Transactions.Committed(ctx, t, r.End); {
		case err != nil:
			return Range{}, fmt.Errorf("%s: find the outcome of the transaction at offset %d: %w", l.Name, t.FirstOffset, err)
		case committed:
			r.Commits = append(r.Commits, planned)
		default:
			r.Aborts = append(r.Aborts, planned)
		}
	}
	if err := r.findLosses(ctx, l, until); err != nil {
		return Range{}, fmt.Errorf("%s: %w", l.Name, err)
	}
	return r, nil
}

// findLosses sets r.Losses.
func (r *Range) findLosses(ctx context.Context, l *catalog.Reader, until time.Time) error {
	if !until.IsZero() && r.End == r.Start && l.DeletedSince(until) {
		r.Losses = append(r.Losses, fmt.Sprintf("--until leaves no record, but the offsets below %d may have been deleted only after that time, and then need --at or --include-removed", r.Start))
	}
	cleanedLater := r.Compaction != "" && r.End < min(l.Next, l.Kafka().CleanedTo)
	cleanedTail := l.Compacted && r.skips
	switch {
	case !cleanedLater && !cleanedTail:
	case l.Limit == 0:
		r.Losses = append(r.Losses, catalog.CompactedAfterUntil+l.Kafka().HistoryHint)
	case cleanedLater:
		r.Losses = append(r.Losses, "the store has only versions of the log that were compacted after the recovery point, so keys that were written again since may be missing")
	default:
		r.Losses = append(r.Losses, "the log's tail has compacted records, and the store does not show whether they were compacted after the recovery point, so keys that were written again since may be missing")
	}
	for _, t := range r.Aborts {
		uncertain, err := l.Transactions.MayBeCleaned(ctx, uint64(t.FirstOffset))
		if err != nil {
			return err
		}
		if uncertain && r.Compaction != "" {
			r.Losses = append(r.Losses, fmt.Sprintf("the log cleaner had not finished its pass, so the keys of the open transaction at offset %d may be missing", t.FirstOffset))
		}
	}
	return nil
}

// checkCompaction fails if the log cleaner may have removed a planned record in favor of one that
// is beyond the plan's end, or that the plan aborts. The attached topic would have neither of them.
func checkCompaction(ctx context.Context, l *catalog.Reader, p *attachplan.Partition) error {
	if l.End() <= uint64(p.End) && len(p.Aborts) == 0 && l.Limit == 0 {
		return nil // every version of this log has the last record of each key
	}
	digest, err := l.CompactionDigest(ctx, uint64(p.End))
	if err == nil && digest != p.Compaction {
		err = fmt.Errorf("%s was compacted, so keys that were written again from offset %d on may be missing: %w, "+
			"and stop the topic's producers first if this happens again", l.Name, p.End, errChanged)
	}
	return err
}

func (r *Range) addWhole(p piece) {
	r.Segments++
	if seed.Referenceable(p.segment.Copies[0]) {
		r.Shared += p.size
		if !remote.IsEncrypted(p.segment.Copies[0].Marker) {
			r.Unencrypted += p.size
		}
	} else {
		r.Private += p.size
	}
	r.addTimestamp(p.maxTimestamp())
	r.wholeEnd = p.segment.End + 1
}

// addSealedTransactions raises TransactionsEnd for the segments that are not read.
func (r *Range) addSealedTransactions(l *catalog.Reader) {
	if l.Transactions.InUse() {
		r.TransactionsEnd = max(r.TransactionsEnd, r.wholeEnd)
	}
}

// addLocal reads a piece that becomes local segments. late is set if the range ends inside it.
func (r *Range) addLocal(ctx context.Context, p piece, b bounds) (late bool, err error) {
	before, err := p.openBefore(ctx, b)
	if err != nil {
		return false, fmt.Errorf("find the open transactions: %w", err)
	}
	var read *selection
	err = p.read(ctx, b, func(s *selection) (err error) {
		read = s
		r.open, err = kafka.OpenAfter(s, before)
		return err
	})
	if err != nil {
		return false, err
	}
	if read.size > 0 {
		r.First = min(r.First, read.first)
		r.Local += read.size
		r.addTimestamp(read.maxTimestamp)
		r.TransactionsEnd = max(r.TransactionsEnd, read.transactionsEnd)
	}
	if read.late {
		r.End = max(r.Start, read.next)
		r.Excluded = time.UnixMilli(read.lateTime)
		r.skips = read.skips
	} else if p.segment == nil && b.end == p.log.Limit && b.end < p.log.Watermark {
		// A tail can have the cleaner's output, and nothing records how far that cleaner had read.
		r.skips = read.skips || read.next < b.end
	}
	return read.late, nil
}

func (r *Range) addTimestamp(ms int64) {
	if ms <= 0 {
		return
	}
	t := time.UnixMilli(ms)
	if r.Oldest.IsZero() {
		r.Oldest = t
	}
	if t.After(r.Newest) {
		r.Newest = t
	}
}
