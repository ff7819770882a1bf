// Package txn decides the outcomes of Kafka's transactions, for `tierfs cat` and `tierfs serve`.
//
// The outcome of a batch is that of its producer's next marker. The transaction indexes are not
// used, because the tail has none. A transaction without a marker is open, unless the log cleaner
// has kept its records.
package txn

import (
	"context"
	"maps"
	"math"
	"slices"
	"sort"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/catalog"
)

// Outcome is what is known about a transaction.
type Outcome int

// The outcomes.
const (
	Undecided Outcome = iota
	Committed
	Aborted
)

// MarkedBy returns the outcome that a batch marks, or Undecided if it is no marker.
func MarkedBy(h kafka.Header) Outcome {
	switch h.Role {
	case kafka.Commit:
		return Committed
	case kafka.Abort:
		return Aborted
	}
	return Undecided
}

// Markers has the ascending markers in a range of a log, by producer id.
type Markers map[int64][]marker

type marker struct {
	offset  uint64
	outcome Outcome
}

// Add extends the range by some batches.
func (m Markers) Add(headers ...kafka.Header) {
	for _, h := range headers {
		outcome := MarkedBy(h)
		if outcome == Undecided {
			continue
		}

		// The last of several equal outcomes stands for all of them, so most markers take no memory.
		own := m[h.ProducerID]
		if n := len(own); n > 0 && own[n-1].outcome == outcome {
			own = own[:n-1]
		}
		m[h.ProducerID] = append(own, marker{h.First, outcome})
	}
}

// Of returns the outcome of a transactional batch. No marker of its producer may be between the
// batch and the range.
func (m Markers) Of(h kafka.Header) Outcome {
	if later := m.from(h.ProducerID, h.Last); len(later) > 0 {
		return later[0].outcome
	}
	return Undecided
}

// DropBefore makes the range begin at an offset.
func (m Markers) DropBefore(offset uint64) {
	for producer := range m {
		m[producer] = m.from(producer, offset)
		if len(m[producer]) == 0 {
			delete(m, producer)
		}
	}
}

func (m Markers) from(producer int64, offset uint64) []marker {
	all := m[producer]
	return all[sort.Search(len(all), func(i int) bool { return all[i].offset >= offset }):]
}

// Open has the first offsets of the open transactions, by producer id.
type Open map[int64]uint64

// Apply begins and ends the transactions of the next batches.
func (o Open) Apply(headers ...kafka.Header) {
	for _, h := range headers {
		_, isOpen := o[h.ProducerID]
		switch {
		case MarkedBy(h) != Undecided:
			delete(o, h.ProducerID)
		case h.Role == kafka.Member && !isOpen:
			o[h.ProducerID] = h.First
		}
	}
}

// First returns the lowest first offset, or math.MaxUint64 if no transaction is open.
func (o Open) First() uint64 {
	first := uint64(math.MaxUint64)
	for _, offset := range o {
		first = min(first, offset)
	}
	return first
}

// Unmarked divides the transactions that have no marker before the end of a log.
type Unmarked struct {
	// Kept were committed, because the log cleaner has kept their records. Open are the others.
	Kept, Open Open
	// MayHideKeys is set if the cleaner may have removed records in favor of those from the first
	// open transaction on. A reader that stops there then lacks keys; see [HiddenKeys].
	MayHideKeys bool
}

// HiddenKeys is the format of the message for [Unmarked.MayHideKeys]. It takes the offset.
const HiddenKeys = "the log cleaner had not finished its pass, so keys that were written again from offset %d on may be missing"

// DecideUnmarked decides about the transactions that are open at the offset end. It may read
// segments of a compacted log, and fails with [catalog.ErrUnusable] if one has no intact copy.
func DecideUnmarked(ctx context.Context, l *catalog.Reader, open Open, end uint64) (u Unmarked, err error) {
	u = Unmarked{Kept: Open{}, Open: Open{}}
	for _, producer := range slices.Sorted(maps.Keys(open)) {
		kept, err := l.Transactions.Committed(ctx, kafka.Transaction{ProducerID: producer, FirstOffset: open[producer]}, end)
		switch {
		case err != nil:
			return Unmarked{}, err
		case kept:
			u.Kept[producer] = open[producer]
		default:
			u.Open[producer] = open[producer]
		}
	}

	u.MayHideKeys, err = l.Transactions.MayBeCleaned(ctx, u.Open.First())
	return u, err
}
