package txn

import (
	"maps"
	"math"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

// Kafka cannot report the ends of all partitions at one instant, and it writes the markers of a transaction one
// by one. The ends of a recovery point can therefore divide a transaction. The point reads the high watermarks
// three times, and its writer guarantees the following:
//
//   - A transaction with a marker before one From has all its markers before the Settled offsets.
//   - A transaction with a marker before one Settled has all its records before the End offsets.
//
// [Cut] keeps the latter transactions, and those that a kept record follows, because a log can only be
// truncated. It drops the others. Under KIP-890 each transaction has its own producer epoch, which identifies it
// across partitions. Earlier clients reuse the epoch, so their transactions may remain undecided.

// Window is the part of a log that grew while a recovery point was read.
type Window struct {
	From, Settled, End uint64
	// Undecided is set by [Cut] if the log may have a dropped part of a transaction whose other parts are kept.
	Undecided bool

	fragments []*fragment         // each producer's committed ones by their markers, and then the open ones
	settled   map[int64]*fragment // each producer's last one with a marker before Settled
	open      map[int64]*fragment // by producer id
}

// fragment is the part of a transaction that is in one partition.
type fragment struct {
	transaction
	first, next uint64 // the range of its records; empty if the log has only the marker
	marker      uint64 // or noMarker
	// reusesEpoch is set if the marker has the epoch of the records, so that the epoch identifies nothing.
	reusesEpoch bool
	kept        bool
}

const noMarker = math.MaxUint64

// transaction has the producer epoch of the records.
type transaction struct {
	producer int64
	epoch    int16
}

// Begin sets the transactions that are open before the first batch that is added, and forgets earlier batches.
func (w *Window) Begin(open []kafka.Transaction) {
	w.fragments = nil
	w.settled = map[int64]*fragment{}
	w.open = map[int64]*fragment{}
	for _, t := range open {
		id := transaction{t.ProducerID, t.ProducerEpoch}
		w.open[t.ProducerID] = &fragment{transaction: id, first: t.FirstOffset, next: t.FirstOffset + 1, marker: noMarker}
	}
}

// Add extends the window by the next batch, which may be before From.
func (w *Window) Add(h kafka.Header) {
	f := w.open[h.ProducerID]
	switch h.Role {
	case kafka.Member:
		if f == nil {
			f = &fragment{first: h.First, marker: noMarker}
			w.open[h.ProducerID] = f
		}
		f.transaction = transaction{h.ProducerID, h.ProducerEpoch}
		f.next = h.Last + 1
	case kafka.Abort:
		delete(w.open, h.ProducerID)
	case kafka.Commit:
		delete(w.open, h.ProducerID)
		if f == nil {
			f = &fragment{transaction: transaction{h.ProducerID, h.ProducerEpoch - 1}}
		}
		f.marker = h.First
		f.reusesEpoch = f.epoch == h.ProducerEpoch
		if h.First >= w.From {
			w.addCommitted(f)
		}
	}
}

// addCommitted lets a settled fragment stand for the producer's earlier ones, because a long transaction in any
// topic makes all windows long.
func (w *Window) addCommitted(f *fragment) {
	if f.marker >= w.Settled {
		w.fragments = append(w.fragments, f)
		return
	}

	last := w.settled[f.producer]
	if last != nil && f.first < f.next && last.reusesEpoch == f.reusesEpoch && (last.epoch == f.epoch || !f.reusesEpoch) {
		*last = *f
		return
	}
	w.settled[f.producer] = f
	w.fragments = append(w.fragments, f)
}

// Cut decides which transactions of the windows are kept.
func Cut(windows []*Window) {
	for _, w := range windows {
		w.fragments = slices.AppendSeq(w.fragments, maps.Values(w.open))
		w.open = nil
	}

	kept := map[int64]int16{}
	for grew := true; grew; {
		grew = false
		for _, w := range windows {
			grew = w.keep(kept) || grew
		}
	}

	// Only the last kept fragment of a producer in each window can be of the same transaction as a dropped one.
	last := map[transaction]map[*Window]*fragment{}
	for _, w := range windows {
		for _, f := range w.fragments {
			if !f.kept || !f.reusesEpoch {
				continue
			}
			if last[f.transaction] == nil {
				last[f.transaction] = map[*Window]*fragment{}
			}
			last[f.transaction][w] = f
		}
	}

	for _, w := range windows {
		w.Undecided = slices.ContainsFunc(w.fragments, func(f *fragment) bool { return !f.kept && w.mayComplete(f, last[f.transaction]) })
	}
}

// keep marks the fragments that must be kept, and reports whether it has marked any. kept has the highest
// epoch of each producer that identifies a kept transaction.
func (w *Window) keep(kept map[int64]int16) (grew bool) {
	needed := max(w.Settled, w.Needed())
	for _, f := range w.fragments {
		highest, isKnown := kept[f.producer]
		isSame := isKnown && f.epoch == highest && !f.reusesEpoch
		isEarlier := isKnown && f.epoch < highest && f.marker != noMarker // an open one is a hanging transaction
		if f.kept || (f.marker >= needed && !isSame && !isEarlier) {
			continue
		}

		f.kept = true
		grew = true
		if !f.reusesEpoch && (!isKnown || f.epoch > highest) {
			kept[f.producer] = f.epoch
		}
	}
	return grew
}

// mayComplete reports whether a dropped fragment may be of the same transaction as a kept one of another window.
func (w *Window) mayComplete(dropped *fragment, kept map[*Window]*fragment) bool {
	for other, k := range kept {
		// Kafka writes all markers of a transaction before the producer can begin the next.
		isNext := func(f *fragment) bool {
			return f.producer == k.producer && k.marker < f.first && f.first < other.Settled
		}
		if other != w && (dropped.marker != noMarker || !slices.ContainsFunc(other.fragments, isNext)) {
			return true
		}
	}
	return false
}

// Needed returns the lowest offset at which the log may end after [Cut].
func (w *Window) Needed() uint64 {
	end := w.From
	for _, f := range w.fragments {
		if f.kept {
			end = max(end, f.next)
		}
	}
	return end
}

// Allowed returns the highest offset at which the log may end after [Cut].
func (w *Window) Allowed() uint64 {
	end := w.End
	for _, f := range w.fragments {
		if !f.kept {
			end = min(end, f.marker)
		}
	}
	return end
}

// Keeps reports whether [Cut] has kept the transaction of a producer that is open at an offset. If the log ends
// there, that transaction needs a commit marker.
func (w *Window) Keeps(producer int64, end uint64) bool {
	return slices.ContainsFunc(w.fragments, func(f *fragment) bool {
		return f.kept && f.producer == producer && f.first < min(f.next, end) && end <= f.marker
	})
}

// IsEmpty reports whether no transaction commits in the window, or is open at its end.
func (w *Window) IsEmpty() bool { return len(w.fragments)+len(w.open) == 0 }
