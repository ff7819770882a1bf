package records

import (
	"math"

	"github.com/tierfs/tierfs/internal/broker/kafkalog"
	"github.com/tierfs/tierfs/segment"
)

// transactions finds the outcome of transactions from their markers. It does not depend on the
// transaction indexes, which the tail lacks.
type transactions struct {
	scanned uint64           // the offset after the last batch that was seen
	open    map[int64]uint64 // by producer id, the first offset that was seen
	aborted map[int64][]span // by producer id, ascending
}

// span is a transaction, from its first batch to its marker.
type span struct{ first, marker uint64 }

func newTransactions() *transactions {
	return &transactions{open: map[int64]uint64{}, aborted: map[int64][]span{}}
}

// observe applies the batches of a chunk that were not seen yet.
func (t *transactions) observe(c *chunk) error {
	for _, b := range c.batches {
		if b.Last < t.scanned {
			continue
		}
		role, producer, err := kafkalog.RoleOf(c.bytes(b))
		if err != nil {
			return partitionErrorf("offsets %d to %d cannot be read: %w", b.Base, b.Last, err)
		}
		t.scanned = b.Last + 1
		if role == kafkalog.Outside {
			continue
		}
		producer = c.shift.ProducerID(producer)
		switch first, open := t.open[producer]; {
		case role == kafkalog.Member && !open:
			t.open[producer] = b.Base
		case role == kafkalog.Abort && open:
			t.aborted[producer] = append(t.aborted[producer], span{first, b.Base})
			fallthrough
		case role == kafkalog.Commit:
			delete(t.open, producer)
		}
	}
	return nil
}

// abortOpen aborts the open transactions. No further batch may be observed.
func (t *transactions) abortOpen() {
	for producer, first := range t.open {
		t.aborted[producer] = append(t.aborted[producer], span{first, math.MaxUint64})
	}
	clear(t.open)
}

// stable returns the offset below which all batches were seen, and all transactions have ended. It
// corresponds to Kafka's last stable offset.
func (t *transactions) stable() uint64 { return min(t.scanned, t.firstOpen()) }

func (t *transactions) firstOpen() uint64 {
	first := uint64(math.MaxUint64)
	for _, offset := range t.open {
		first = min(first, offset)
	}
	return first
}

// hides reports whether a batch below the stable offset belongs to an aborted transaction. It must
// be called for all batches in order, because it forgets a transaction at its marker.
func (t *transactions) hides(c *chunk, b segment.Batch) bool {
	if len(t.aborted) == 0 {
		return false
	}
	role, producer, _ := kafkalog.RoleOf(c.bytes(b)) // observe has checked it
	producer = c.shift.ProducerID(producer)
	spans := t.aborted[producer]
	if role == kafkalog.Outside || len(spans) == 0 || b.Base < spans[0].first {
		return false
	}
	if b.Base == spans[0].marker {
		t.aborted[producer] = spans[1:]
		if len(spans) == 1 {
			delete(t.aborted, producer)
		}
	}
	return true
}
