package logview

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"sort"

	"github.com/tierfs/tierfs/internal/catalog/txn"
)

// The last stable offset is the first offset of the oldest transaction that is open at the end of the
// log. The producer snapshot after the last segment has those that are open there, and the pieces
// that may have transactions must be read for the rest. A consumer that is far behind needs only a
// lower bound, so the pieces are read a little further than the consumers have come.

// openState has the transactions that are open before an offset. It is immutable.
type openState struct {
	next uint64
	// final is set if next is the end of the log. Until then, Unmarked has only Open.
	final bool
	txn.Unmarked
}

// replayKey identifies a result that may need whole segments to be read.
type replayKey struct {
	view, next uint64
	final      bool
}

// Stable returns the last stable offset. It may read the whole tail.
func (v *View) Stable(ctx context.Context) (uint64, error) {
	if _, err := v.stableBeyond(ctx, math.MaxUint64); err != nil {
		return 0, err
	}
	return v.KnownStable(), v.checkStop(math.MaxUint64)
}

// StableFor returns the last stable offset for the response to a request. If the request is for
// committed records, the result is exact or above its offset, so that a consumer never takes its
// position for the end too early.
func (v *View) StableFor(ctx context.Context, r Request) (uint64, error) {
	var err error
	switch {
	case v.isStableInCatalog():
		_, err = v.stableBeyond(ctx, math.MaxUint64)
	case r.Committed && v.KnownStable() <= r.Offset:
		_, err = v.stableBeyond(ctx, r.Offset)
	}

	switch {
	case !r.Committed:
		return v.KnownStable(), nil
	case errors.Is(err, ErrLost): // the consumer learns of the loss when it gets there
		return v.End, nil
	case err != nil:
		return 0, err
	}
	return v.KnownStable(), v.checkStop(r.Offset)
}

// isStableInCatalog reports whether the open transactions are known without a download.
func (v *View) isStableInCatalog() bool {
	n, from := v.wholeSegments()
	if state := v.open.Load(); state != nil && state.next >= from {
		from = state.next
	} else if n > 0 && !v.log.Kafka().HasSnapshot() {
		return false
	}
	return v.skipNontransactional(from) >= v.stored
}

// checkStop fails if a reader of committed records that has reached an offset must not take that
// for the end, because it may lack keys.
func (v *View) checkStop(offset uint64) error {
	state := v.open.Load()
	if v.past || state == nil || !state.MayHideKeys || offset < state.Open.First() {
		return nil
	}

	err := fmt.Errorf(txn.HiddenKeys, state.Open.First())
	if len(v.log.Running) > 0 { // the marker, or the end of the pass, is yet to be stored
		return fmt.Errorf("%w: %w", ErrUndecided, err)
	}
	return fmt.Errorf("%w: %w", ErrLost, err)
}

// KnownStable returns the highest known lower bound of the last stable offset.
func (v *View) KnownStable() uint64 {
	if v.past {
		return v.End
	}
	stable := v.Start
	if state := v.open.Load(); state != nil {
		stable = v.stableAt(state)
	}

	for {
		reported := v.stable.Load()
		if reported >= stable || v.stable.CompareAndSwap(reported, stable) {
			return min(max(reported, stable), v.End) // a later view may have reported more
		}
	}
}

// stableAt returns a lower bound of the last stable offset, which is exact for a final state.
func (v *View) stableAt(state *openState) uint64 {
	if v.past {
		return v.stored
	}
	return max(min(state.next, v.stored, state.Open.First()), v.Start)
}

// stableBeyond returns a lower bound of the last stable offset. It is exact unless it is above offset.
func (v *View) stableBeyond(ctx context.Context, offset uint64) (uint64, error) {
	if v.past {
		return v.stored, nil
	}
	state, err := v.advanceUntil(ctx, func(state *openState) bool { return v.stableAt(state) > offset })
	if err != nil {
		return 0, err
	}
	return v.stableAt(state), nil
}

// advanceUntil returns the first state that is enough for the caller, or the final one. Callers that
// run in parallel share the downloads, and the furthest state remains.
func (v *View) advanceUntil(ctx context.Context, enough func(*openState) bool) (*openState, error) {
	for {
		state := v.open.Load()
		// The last steps cost nothing as a rule, and give the exact offset.
		if state != nil && (state.final || (state.next < v.stored && enough(state))) {
			return state, nil
		}

		later, err := v.advance(ctx, state)
		if err != nil {
			return nil, classify(err)
		}
		v.open.CompareAndSwap(state, later)
	}
}

// advance returns a later state than the given one, which may be nil.
func (v *View) advance(ctx context.Context, state *openState) (*openState, error) {
	if state == nil || v.isFarBehind(state) {
		return v.stateAfterSegments(ctx)
	}
	if state.next >= v.stored {
		return v.finish(ctx, state)
	}

	end, loss := v.readable(state.next)
	if state.next >= end {
		// The markers of the open transactions may be in the gap. A reader stops there in any case.
		return &openState{next: min(loss.To+1, v.stored)}, nil
	}

	headers, next, err := v.scanTransactions(ctx, state.next, end)
	if err != nil {
		return nil, err
	}

	later := &openState{next: next}
	later.Open = maps.Collect(maps.All(state.Open))
	later.Open.Apply(headers...)
	return later, nil
}

// wholeSegments returns the number of segments before the end of the view, and the offset after them.
func (v *View) wholeSegments() (n int, next uint64) {
	segments := v.log.Segments
	n = sort.Search(len(segments), func(i int) bool { return segments[i].End >= v.stored })
	if n < len(segments) {
		return n, min(segments[n].Start, v.stored)
	}
	return n, min(v.log.Next, v.stored)
}

// isFarBehind reports whether a snapshot leads further than a state of an earlier view.
func (v *View) isFarBehind(state *openState) bool {
	n, next := v.wholeSegments()
	if state.next >= next {
		return false
	}
	// Without a snapshot, the catalog would read the whole last segment.
	inLastSegment := n > 0 && state.next >= max(v.log.Segments[n-1].Start, v.Start)
	return v.log.Kafka().HasSnapshot() || !inLastSegment
}

// stateAfterSegments returns the state after the last whole segment.
func (v *View) stateAfterSegments(ctx context.Context) (*openState, error) {
	n, next := v.wholeSegments()
	// A replay can outlast several views. If each began its own, none would ever get a result.
	return v.replay(ctx, replayKey{view: v.openID, next: next}, func(ctx context.Context) (*openState, error) {
		open, err := v.log.Transactions.OpenBefore(ctx, n)

		// The snapshot of an attached segment is the source's. An attach need not end the transactions
		// in it that began before the log.
		isAttached := n > 0 && v.log.Segments[0].Copies[0].Stored().Shift != 0

		state := &openState{next: next}
		state.Open = txn.Open{}
		for _, t := range open {
			end, _ := v.readable(t.FirstOffset)
			mayHaveEnded := end < next || (isAttached && t.FirstOffset < v.Start)
			if !mayHaveEnded {
				state.Open[t.ProducerID] = t.FirstOffset
			}
		}
		return state, err
	})
}

// finish returns the final state for one at the end of the log.
func (v *View) finish(ctx context.Context, state *openState) (*openState, error) {
	if !v.log.Compacted || len(state.Open) == 0 {
		return &openState{state.next, true, state.Unmarked}, nil
	}

	return v.replay(ctx, replayKey{v.memory.id, state.next, true}, func(ctx context.Context) (*openState, error) {
		unmarked, err := txn.DecideUnmarked(ctx, v.log, state.Open, v.stored)
		return &openState{state.next, true, unmarked}, err
	})
}

// replay runs find once, and in the background, because it may take longer than a client waits.
func (v *View) replay(ctx context.Context, key replayKey, find func(context.Context) (*openState, error)) (*openState, error) {
	defer v.shared.replays.Release(key)

	return v.shared.replays.Get(ctx, key, replayMemory, func(ctx context.Context) (*openState, int64, error) {
		const transactionMemory = 32
		state, err := find(ctx)
		return state, int64(len(state.Open)+len(state.Kept)) * transactionMemory, err
	})
}
