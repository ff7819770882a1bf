package cat

import (
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/txn"
)

// A reader of a compacted log from its beginning expects a value for each key. If the output ends
// early, the log cleaner may have removed a key's records in favor of one that is not printed.

// sparseness tracks where the batches that were read lack records.
type sparseness struct {
	next uint64 // the offset after the last batch
	// All missing records have offsets from first to before end. end is 0 if none is missing.
	first, end uint64
	cleaned    bool // the log cleaner has removed records from a batch
}

func (s *sparseness) add(first, end uint64) {
	if s.end == 0 {
		s.first = first
	}
	s.end = end
}

// skipTo notes that no batch follows below an offset.
func (s *sparseness) skipTo(offset uint64) {
	if offset > s.next {
		s.add(s.next, offset)
	}
}

func (s *sparseness) observe(b segment.Batch) {
	s.skipTo(b.Base)
	s.next = b.Last + 1
	if b.Cleaned {
		s.add(b.Base, s.next)
		s.cleaned = true
	}
}

// checkOpenCompacted fails if keys may be missing because the output ends before an open transaction.
func (r *partitionReader) checkOpenCompacted(open uint64) error {
	r.sparse.skipTo(open)
	if r.transactions.mayHideKeys && r.compactedBelow(open) {
		return partitionErrorf(txn.HiddenKeys, open)
	}
	return nil
}

// warnUntilCompacted adds a notice if keys may be missing because [Options.Until] ends the output before
// an offset. That is no error, because the reader may continue with the next range of time.
func (r *partitionReader) warnUntilCompacted(end uint64) {
	cleanedLater := end < min(r.log.Next, r.log.Kafka().CleanedTo)
	cleanedTail := r.sparse.end > r.log.Next // nothing records how far that cleaner had read
	if !r.compactedBelow(end) || (!cleanedLater && !cleanedTail) {
		return
	}
	text := catalog.CompactedAfterUntil + r.log.Kafka().HistoryHint
	r.notices = append(r.notices, catalog.Finding{Kind: catalog.Skipped, Partition: r.log.Name, From: r.sparse.first, To: end - 1, Text: text})
}

// compactedBelow reports whether a read from the log's beginning has lacked records below an offset.
func (r *partitionReader) compactedBelow(offset uint64) bool {
	return r.log.Compacted && r.job.readsFromStart() && r.sparse.end > 0 && r.sparse.first < offset
}
