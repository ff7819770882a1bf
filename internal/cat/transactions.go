package cat

import (
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/catalog/txn"
)

// transactions has what the batches of a partition have shown of its transactions so far.
type transactions struct {
	scanned uint64 // the offset after the last batch that was seen
	open    txn.Open
	markers txn.Markers
	// mayHideKeys is [txn.Unmarked.MayHideKeys], once the end of the log is reached.
	mayHideKeys bool
}

func newTransactions() *transactions {
	return &transactions{open: txn.Open{}, markers: txn.Markers{}}
}

// header describes a batch of the chunk, with the producer id that a consumer would see.
func (c *chunk) header(b segment.Batch) (kafka.Header, error) {
	h, err := kafka.ParseHeader(c.bytes(b))
	h.ProducerID = c.shift.ProducerID(h.ProducerID)
	return h, err
}

// observe applies the batches of a chunk that were not seen yet.
func (t *transactions) observe(c *chunk) error {
	for _, b := range c.batches {
		if b.Last < t.scanned {
			continue
		}
		h, err := c.header(b)
		if err != nil {
			return partitionErrorf("offsets %d to %d cannot be read: %w", b.Base, b.Last, err)
		}

		t.scanned = b.Last + 1
		t.open.Apply(h)
		t.markers.Add(h)
	}
	return nil
}

// abortOpen aborts the open transactions. No further batch may be observed.
func (t *transactions) abortOpen() {
	for producer := range t.open {
		t.markers.Add(kafka.Header{First: t.scanned, Role: kafka.Abort, ProducerID: producer})
	}
	clear(t.open)
}

// stable returns the offset below which all batches were seen, and all transactions have ended. It
// corresponds to Kafka's last stable offset.
func (t *transactions) stable() uint64 { return min(t.scanned, t.open.First()) }

// hides reports whether a batch below the stable offset belongs to an aborted transaction.
func (t *transactions) hides(c *chunk, b segment.Batch) bool {
	if len(t.markers) == 0 {
		return false
	}
	h, _ := c.header(b) // observe has checked it
	return h.Role == kafka.Member && t.markers.Of(h) == txn.Aborted
}
