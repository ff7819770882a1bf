package catalog

import (
	"bufio"
	"context"
	"io"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
)

// Kafka's log cleaner processes the segments in ascending order, and only below the last stable
// offset. It removes all records of aborted transactions. A transaction that has a record in a
// processed segment was therefore committed, even if the store lacks its marker, and the previous
// values of its keys may be gone.

// cleanerFile is the name of the cleaner's checkpoint in a volume's manifest.
const cleanerFile = "cleaner-offset-checkpoint"

// CompactedAfterUntil is the message for a range of a compacted log that --until ends early.
// [KafkaLog.HistoryHint] may follow it.
const CompactedAfterUntil = "the log was compacted, so keys that were written again after --until may be missing"

// cleaning is what the manifests say about the cleaner's work on the segments of one generation.
type cleaning struct {
	below  uint64 // the segments below this offset are processed
	inPass bool
	// idle is set if the cleaner is known to have done nothing beyond below. A sparse segment there
	// was copied from a leader, and may have both cleaned and uncleaned batches.
	idle bool
	// checkpoint replaces [bucket.CleanerProgress] for a manifest without it. It is from the volume's
	// manifest, which may be newer, so it counts only if the segments show the cleaner's work.
	checkpoint uint64
	end        uint64 // later segments may be those of another replica
}

// cleaningOf returns what the manifests of a replica say, except for the end.
func cleaningOf(r *replica) (c cleaning) {
	m := r.manifest
	next := firstBaseOffset(m)
	for _, rec := range m.Records {
		if start := min(rec.Start, m.Next); start > next {
			c.below = start
		}
		next = rec.End + 1
	}
	if m.Next > next {
		c.below = m.Next
	}
	// A checkpoint beyond the manifest's end describes another version of the log.
	switch {
	case m.Cleaner == nil && r.cleaned <= m.Next:
		c.checkpoint = r.cleaned
	case m.Cleaner != nil && m.Cleaner.Offset <= m.Next:
		c.below = max(c.below, m.Cleaner.Offset)
		c.inPass = m.Cleaner.InPass
		c.idle = !m.Cleaner.InPass
	}
	return c
}

func (ts *Transactions) cleaning() cleaning { return ts.r.kafka.version.cleaning }

// cleanedBelow returns the offset below which the log's segments are known to be the cleaner's
// output. It may send a HEAD for each later segment.
func (ts *Transactions) cleanedBelow(ctx context.Context) (below uint64, err error) {
	below = ts.cleaning().below
	if !ts.cleaning().idle {
		below, err = ts.sparseBelow(ctx)
	}
	if below > 0 {
		below = max(below, ts.cleaning().checkpoint)
	}
	return min(below, ts.cleaning().end), err
}

// sparseBelow returns the end of the last segment from which offsets are missing, but at least the
// offset below which the manifests show the cleaner's work.
func (ts *Transactions) sparseBelow(ctx context.Context) (uint64, error) {
	for _, s := range slices.Backward(ts.r.Segments) {
		if !ts.r.Compacted || s.End < ts.cleaning().below {
			break
		}
		value, err := ts.r.copies.compactedValue(ctx, s)
		if err != nil {
			return 0, err
		}
		if value == bucket.CompactedSparse && s.Copies[0].verified() {
			return s.End + 1, nil
		}
	}
	return ts.cleaning().below, nil
}

// MayBeCleaned reports whether the store leaves open that a cleaner has removed records in favor of
// the one at an offset: in an unfinished pass, or on the leader from which the segment was copied.
func (ts *Transactions) MayBeCleaned(ctx context.Context, offset uint64) (bool, error) {
	switch {
	case offset >= ts.cleaning().end:
		return false, nil
	case !ts.cleaning().idle:
		return ts.cleaning().inPass, nil
	}
	below, err := ts.sparseBelow(ctx)
	return below > max(offset, ts.cleaning().below), err
}

// Committed reports whether the cleaner has kept a record, below the offset end, of a transaction
// that is open there. It reads the processed segments in which the transaction was open, and fails
// with ErrUnusable if one of those cannot be read.
func (ts *Transactions) Committed(ctx context.Context, t kafka.Transaction, end uint64) (kept bool, err error) {
	if t.FirstOffset >= ts.cleaning().end {
		return false, nil
	}
	cleaned, err := ts.cleanedBelow(ctx)
	within := span{t.FirstOffset, min(end, cleaned)}
	for _, s := range ts.r.Segments {
		if err != nil || kept || within.from >= within.next || !within.overlaps(hole{s.Start, s.End}) {
			continue
		}
		err = ts.r.Read(ctx, s, func(r io.Reader) (err error) {
			kept, err = hasRecords(bufio.NewReader(r), t.ProducerID, within)
			return err
		})
	}
	return kept, err
}

// hasRecords reports whether a producer has transactional records within some offsets. It reads all
// batches, so that the caller can verify them.
func hasRecords(in *bufio.Reader, producerID int64, within span) (found bool, err error) {
	for {
		h, err := kafka.PeekHeader(in)
		if err == nil {
			_, err = in.Discard(int(h.Size))
		}
		if err == io.EOF {
			return found, nil
		} else if err != nil {
			return false, err
		}
		if h.Role == kafka.Member && h.ProducerID == producerID && within.overlaps(hole{h.First, h.Last}) {
			found = true
		}
	}
}
