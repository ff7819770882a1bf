package kafkalog

import (
	"fmt"
	"slices"
)

// Tracker follows the open transactions through a sequence of batches that are already verified.
type Tracker struct{ state replay }

// NewTracker returns a tracker that begins with the given open transactions.
func NewTracker(open []Transaction) *Tracker {
	t := &Tracker{}
	t.state.Open, t.state.coordinators = slices.SortedFunc(slices.Values(open), byFirstOffset), map[int64]int32{}
	return t
}

// Write applies exactly one whole batch. Every error wraps ErrCorrupt.
func (t *Tracker) Write(p []byte) (int, error) {
	b, err := parseBatch(p)
	if err != nil {
		return 0, err
	}
	if b.size != int64(len(p)) {
		return 0, fmt.Errorf("%w: %d bytes for a batch of %d", ErrCorrupt, len(p), b.size)
	}
	if b.transactional || b.ends {
		t.state.track(b)
		t.state.Aborted = nil
	}
	return len(p), nil
}

// Open returns the open transactions, ascending by FirstOffset.
func (t *Tracker) Open() []Transaction { return t.state.Open }
