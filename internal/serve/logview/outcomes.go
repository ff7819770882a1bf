package logview

import (
	"context"
	"slices"
	"sync"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/catalog/txn"
)

// A marker that is not among the returned batches is searched further on, and the search is kept:
// the next read of a long transaction needs the same marker.

// maxScans is the number of searches that are kept in a partition. Each reader needs one.
const maxScans = 32

// Aborted is a transaction whose batches a consumer skips, from an offset to its marker.
type Aborted struct {
	ProducerID  int64
	FirstOffset uint64
}

// scan has all markers from one offset to before another.
type scan struct {
	from, next uint64
	markers    txn.Markers
}

// scans are the searches that no reader is using, the oldest first.
type scans struct {
	mu   sync.Mutex
	idle []*scan
}

// take returns a scan that begins at an offset and ends by another. The caller puts it back.
func (s *scans) take(from, end uint64) *scan {
	s.mu.Lock()
	defer s.mu.Unlock()

	// The scan that begins last is most likely the caller's own.
	var best *scan
	for _, one := range s.idle {
		covers := one.from <= from && from <= one.next && one.next <= end
		if covers && (best == nil || one.from > best.from) {
			best = one
		}
	}
	if best == nil {
		return &scan{from, from, txn.Markers{}}
	}

	s.idle = slices.DeleteFunc(s.idle, func(one *scan) bool { return one == best })
	best.from = from
	best.markers.DropBefore(from)
	return best
}

func (s *scans) put(one *scan) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.idle) == maxScans {
		s.idle = slices.Delete(s.idle, 0, 1)
	}
	s.idle = append(s.idle, one)
}

// decide returns the batches of a run up to the first one whose transaction has no outcome before an
// offset, and the aborted transactions among them.
func (v *View) decide(ctx context.Context, got run, end uint64) (decided Batches, err error) {
	within := txn.Markers{}
	within.Add(got.headers...)

	var ahead *scan
	defer func() {
		if ahead != nil {
			v.memory.scans.put(ahead)
		}
	}()
	outcomeOf := func(h kafka.Header) (txn.Outcome, error) {
		if outcome := within.Of(h); outcome != txn.Undecided {
			return outcome, nil
		}
		if ahead == nil {
			ahead = v.memory.scans.take(got.next(), end)
		}
		return v.searchOutcome(ctx, ahead, h, end)
	}

	var size int64
	begun := map[int64]bool{} // by producer id, the transactions whose outcome is known
	for _, h := range got.headers {
		switch {
		case txn.MarkedBy(h) != txn.Undecided:
			delete(begun, h.ProducerID)
		case h.Role == kafka.Member && !begun[h.ProducerID]:
			result, err := outcomeOf(h)
			if err != nil && size == 0 {
				return Batches{}, err
			}
			if result == txn.Undecided { // after an error, the next read reports it
				return decided, nil
			}
			if result == txn.Aborted {
				decided.Aborted = append(decided.Aborted, Aborted{h.ProducerID, h.First})
			}
			begun[h.ProducerID] = true
		}
		size += h.Size
		decided.Data, decided.Next = got.data[:size], h.Last+1
	}
	return decided, nil
}

// searchOutcome extends a scan until it has the marker of a batch, or has reached an offset.
func (v *View) searchOutcome(ctx context.Context, s *scan, h kafka.Header, end uint64) (txn.Outcome, error) {
	for s.markers.Of(h) == txn.Undecided {
		if s.next >= end {
			return v.outcomeWithoutMarker(ctx, h, end)
		}

		headers, next, err := v.scanTransactions(ctx, s.next, end)
		if err != nil {
			return txn.Undecided, err
		}
		s.markers.Add(headers...)
		s.next = next
	}
	return s.markers.Of(h), nil
}

// scanTransactions passes some of the offsets in a range without a loss. It returns at least those
// of their batches that belong to a transaction, and the offset after them.
func (v *View) scanTransactions(ctx context.Context, from, end uint64) (_ []kafka.Header, next uint64, _ error) {
	if next := v.skipNontransactional(from); next > from {
		return nil, min(next, end), nil
	}

	got, err := v.read(ctx, from, end, scanStep)
	got.buffer.release()
	if err != nil || len(got.headers) == 0 {
		return nil, end, err
	}
	return got.headers, got.next(), nil
}

// skipNontransactional returns the first offset from the given one on that may belong to a
// transaction, according to the tail index.
func (v *View) skipNontransactional(offset uint64) uint64 {
	for p := range v.partsFrom(offset) {
		if !p.NoTransactions {
			break
		}
		offset = p.Next
	}
	return offset
}

// outcomeWithoutMarker decides about a transaction that is still open at an offset.
func (v *View) outcomeWithoutMarker(ctx context.Context, h kafka.Header, end uint64) (txn.Outcome, error) {
	if end < v.stored { // the marker may be in the gap
		return txn.Undecided, nil
	}

	if v.log.Compacted {
		final, err := v.advanceUntil(ctx, func(*openState) bool { return false })
		if err != nil {
			return txn.Undecided, err
		}
		if _, kept := final.Kept[h.ProducerID]; kept {
			return txn.Committed, nil
		}
	}
	if v.past && end == v.End {
		return txn.Aborted, nil
	}
	return txn.Undecided, nil
}
