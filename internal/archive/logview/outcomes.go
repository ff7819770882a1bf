package logview

import (
	"context"
	"maps"
	"slices"
	"sort"
	"sync"

	"github.com/tierfs/tierfs/internal/broker/kafkalog"
)

// The outcome of a batch is that of its producer's next marker. The transaction indexes are not used,
// because the tail has none. A marker that is not among the returned batches is searched further on,
// and the search is kept: the next read of a long transaction needs the same marker.

// maxScans is the number of searches that are kept in a partition. Each reader needs one.
const maxScans = 32

// Aborted is a transaction whose batches a consumer skips, from an offset to its marker.
type Aborted struct {
	ProducerID  int64
	FirstOffset uint64
}

type marker struct {
	offset uint64
	aborts bool
}

// markers has ascending markers by producer id.
type markers map[int64][]marker

func (m markers) add(headers []kafkalog.Header) {
	for _, h := range headers {
		if h.Role == kafkalog.Commit || h.Role == kafkalog.Abort {
			m[h.ProducerID] = append(m[h.ProducerID], marker{h.First, h.Role == kafkalog.Abort})
		}
	}
}

// from returns a producer's markers at or after an offset.
func (m markers) from(producer int64, offset uint64) []marker {
	all := m[producer]
	return all[sort.Search(len(all), func(i int) bool { return all[i].offset >= offset }):]
}

// scan has all markers from one offset to before another.
type scan struct {
	from, next uint64
	markers    markers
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
		return &scan{from, from, markers{}}
	}

	s.idle = slices.DeleteFunc(s.idle, func(one *scan) bool { return one == best })
	best.from = from
	for producer := range best.markers {
		best.markers[producer] = best.markers.from(producer, from)
	}
	maps.DeleteFunc(best.markers, func(_ int64, rest []marker) bool { return len(rest) == 0 })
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

// outcome is what is known about a transaction.
type outcome int

const (
	undecided outcome = iota
	committed
	aborted
)

func (m marker) outcome() outcome {
	if m.aborts {
		return aborted
	}
	return committed
}

// decide returns the batches of a run up to the first one whose transaction has no outcome before an
// offset, and the aborted transactions among them.
func (v *View) decide(ctx context.Context, got run, end uint64) (decided Batches, err error) {
	within := markers{}
	within.add(got.headers)

	var ahead *scan
	defer func() {
		if ahead != nil {
			v.memory.scans.put(ahead)
		}
	}()
	outcomeOf := func(h kafkalog.Header) (outcome, error) {
		if later := within.from(h.ProducerID, h.Last); len(later) > 0 {
			return later[0].outcome(), nil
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
		case h.Role == kafkalog.Commit, h.Role == kafkalog.Abort:
			delete(begun, h.ProducerID)
		case h.Role == kafkalog.Member && !begun[h.ProducerID]:
			result, err := outcomeOf(h)
			if err != nil && size == 0 {
				return Batches{}, err
			}
			if result == undecided { // after an error, the next read reports it
				return decided, nil
			}
			if result == aborted {
				decided.Aborted = append(decided.Aborted, Aborted{h.ProducerID, h.First})
			}
			begun[h.ProducerID] = true
		}
		size += h.Size
		decided.Data = got.data[:size]
	}
	return decided, nil
}

// searchOutcome extends a scan until it has the marker of a batch, or has reached an offset.
func (v *View) searchOutcome(ctx context.Context, s *scan, h kafkalog.Header, end uint64) (outcome, error) {
	for len(s.markers[h.ProducerID]) == 0 {
		if s.next >= end {
			return v.outcomeWithoutMarker(ctx, h, end)
		}

		got, err := v.read(ctx, s.next, end, scanStep)
		if err != nil {
			return undecided, err
		}
		got.buffer.release()

		s.markers.add(got.headers)
		s.next = end
		if len(got.headers) > 0 {
			s.next = got.next()
		}
	}
	return s.markers[h.ProducerID][0].outcome(), nil
}

// outcomeWithoutMarker decides about a transaction that is still open at an offset.
func (v *View) outcomeWithoutMarker(ctx context.Context, h kafkalog.Header, end uint64) (outcome, error) {
	if end < v.stored { // the marker may be in the gap
		return undecided, nil
	}

	if v.log.Compacted {
		final, err := v.advanceUntil(ctx, func(*openState) bool { return false })
		if err != nil {
			return undecided, err
		}
		if _, kept := final.kept[h.ProducerID]; kept {
			return committed, nil
		}
	}
	if v.past && end == v.End {
		return aborted, nil
	}
	return undecided, nil
}
