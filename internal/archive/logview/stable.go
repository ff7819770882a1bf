package logview

import (
	"context"
	"maps"
	"math"
	"slices"
	"sort"

	"github.com/tierfs/tierfs/internal/broker/kafkalog"
)

// The last stable offset is the first offset of the oldest transaction that is open at the end of the
// log. The producer snapshot after the last segment has those that are open there, and the tail must
// be read for the rest. A consumer that is far behind needs only a lower bound, so the tail is read
// as far as the consumers have come.

// openState has the transactions that are open before an offset. It is immutable.
type openState struct {
	next uint64
	open map[int64]uint64 // the first offsets, by producer id
	// final is set if next is the end of the log. kept then has the producers whose transaction has no
	// marker, but is known to be committed because the log cleaner has kept its records.
	final bool
	kept  map[int64]uint64
}

// replayKey identifies a result that may need whole segments to be read.
type replayKey struct {
	view, next uint64
	kept       bool
}

// Stable returns the last stable offset. It may read the whole tail.
func (v *View) Stable(ctx context.Context) (uint64, error) {
	if _, err := v.stableBeyond(ctx, math.MaxUint64); err != nil {
		return 0, err
	}
	stable, _ := v.KnownStable()
	return stable, nil
}

// KnownStable is [View.Stable] without a request. ok is false if it would need one.
func (v *View) KnownStable() (stable uint64, ok bool) {
	if v.past {
		return v.End, true
	}
	state := v.open.Load()
	if state == nil || !state.final {
		return 0, false
	}

	stable = v.stableAt(state)
	for {
		reported := v.stable.Load()
		if reported >= stable {
			return reported, true
		}
		if v.stable.CompareAndSwap(reported, stable) {
			return stable, true
		}
	}
}

// stableAt returns a lower bound of the last stable offset, which is exact for a final state.
func (v *View) stableAt(state *openState) uint64 {
	if v.past {
		return v.stored
	}
	stable := min(state.next, v.stored)
	for _, first := range state.open {
		stable = min(stable, first)
	}
	return max(stable, v.Start)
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

	got, err := v.read(ctx, state.next, end, scanStep)
	if err != nil {
		return nil, err
	}
	got.buffer.release()
	if len(got.headers) == 0 {
		return &openState{next: end, open: state.open}, nil
	}

	later := &openState{next: got.next(), open: maps.Collect(maps.All(state.open))}
	for _, h := range got.headers {
		_, isOpen := later.open[h.ProducerID]
		switch {
		case h.Role == kafkalog.Member && !isOpen:
			later.open[h.ProducerID] = h.First
		case h.Role == kafkalog.Commit, h.Role == kafkalog.Abort:
			delete(later.open, h.ProducerID)
		}
	}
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
	return v.log.HasSnapshot() || !inLastSegment
}

// stateAfterSegments returns the state after the last whole segment.
func (v *View) stateAfterSegments(ctx context.Context) (*openState, error) {
	n, next := v.wholeSegments()
	// A replay can outlast several views. If each began its own, none would ever get a result.
	key := replayKey{view: v.openID, next: next}
	open, err := v.replay(ctx, key, func(ctx context.Context) ([]kafkalog.Transaction, error) {
		return v.log.OpenBefore(ctx, n)
	})
	if err != nil {
		return nil, err
	}

	// The snapshot of an attached segment is the source's. An attach need not end the transactions in
	// it that began before the log.
	isAttached := n > 0 && v.log.Segments[0].Copies[0].Stored().Shift != 0

	state := &openState{next: next, open: map[int64]uint64{}}
	for _, t := range open {
		end, _ := v.readable(t.FirstOffset)
		mayHaveEnded := end < next || (isAttached && t.FirstOffset < v.Start)
		if !mayHaveEnded {
			state.open[t.ProducerID] = t.FirstOffset
		}
	}
	return state, nil
}

// finish returns the final state for one at the end of the log.
func (v *View) finish(ctx context.Context, state *openState) (*openState, error) {
	final := &openState{next: state.next, open: state.open, final: true}
	if !v.log.Compacted || len(state.open) == 0 {
		return final, nil
	}

	kept, err := v.replay(ctx, replayKey{view: v.id, kept: true}, func(ctx context.Context) (kept []kafkalog.Transaction, err error) {
		for _, producer := range slices.Sorted(maps.Keys(state.open)) {
			t := kafkalog.Transaction{ProducerID: producer, FirstOffset: state.open[producer]}
			committed, err := v.log.Committed(ctx, t, v.stored)
			if err != nil {
				return nil, err
			}
			if committed {
				kept = append(kept, t)
			}
		}
		return kept, nil
	})
	if err != nil {
		return nil, err
	}

	final.open, final.kept = maps.Clone(state.open), map[int64]uint64{}
	for _, t := range kept {
		delete(final.open, t.ProducerID)
		final.kept[t.ProducerID] = t.FirstOffset
	}
	return final, nil
}

// replay runs find once, and in the background, because it may take longer than a client waits.
func (v *View) replay(ctx context.Context, key replayKey, find func(context.Context) ([]kafkalog.Transaction, error)) ([]kafkalog.Transaction, error) {
	defer v.shared.replays.Release(key)

	return v.shared.replays.Get(ctx, key, replayMemory, func(ctx context.Context) ([]kafkalog.Transaction, int64, error) {
		const transactionMemory = 24
		found, err := find(ctx)
		return found, int64(len(found)) * transactionMemory, err
	})
}
