package logview

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/catalog"
)

var (
	// ErrBelowStart means that the records at an offset were removed from the log.
	ErrBelowStart = errors.New("the offset is below the log start offset")
	// ErrLost means that the next records are in a gap, or that no copy of them can be read.
	ErrLost = errors.New("records cannot be read")
	// ErrUndecided means that a compacted log may lack keys until a running replica has stored more.
	ErrUndecided = errors.New("the compacted log ends inside a transaction")
)

// Range has the offsets from Start to before End that a log had at a recovery point. Losses say why
// the store lacks records of that time. A transaction that is open at End counts as aborted.
type Range struct {
	Start, End uint64
	Losses     []string
	PointEpoch *int32 // nil unless the log is [catalog.KafkaLog.Overwritten]
}

// View is one version of a partition's log. It is safe for concurrent use.
type View struct {
	Position
	*Learned
	// Start is the log start offset.
	Start uint64
	// Replaced is the offset from which an unclean election has replaced records that the previous
	// version had. It is nil if there are none.
	Replaced *uint64

	shared *Shared
	id     uint64
	log    *catalog.Reader
	past   bool
	tail   []catalog.TailPart
	parts  sync.Map // the parts that were read, by their index in the segments and the tail
}

// Learned is what the next version of a log need not read again. Unlike its view, it keeps no catalog in
// memory.
type Learned struct {
	// stored is the offset after the last record in the store. It is below the view's End if the store has
	// less than it had before.
	stored    uint64
	losses    []catalog.Finding // ascending
	compacted bool

	memory *memory // nil in a result of [Learned.Essence]
	// open is the furthest offset for which the open transactions are known, or nil.
	open atomic.Pointer[openState]
	// openID is the id of the first of the successive views that take over each other's open.
	openID uint64
}

// Essence returns the part that is small, and expensive to learn again: the open transactions.
func (l *Learned) Essence() *Learned {
	essence := &Learned{stored: l.stored, losses: l.losses, compacted: l.compacted, openID: l.openID}
	essence.open.Store(l.open.Load())
	return essence
}

// Position is what a later version of a log needs of an earlier one, so that no offset moves back.
// It does not keep the log in memory. The zero value stands for no earlier version.
type Position struct {
	// End is the offset after the last record, which clients know as the high watermark.
	End uint64

	epochs kafka.Epochs
	stable *atomic.Uint64 // the highest last stable offset that was reported
}

// memory is what successive views share while their batches stay the same.
type memory struct {
	id      uint64
	cursors cursors
	scans   scans
}

// Origin describes how a view came about.
type Origin struct {
	// Before is the position of the previous version, and Previous what it has learned, or nil.
	Before   Position
	Previous *Learned
	// Extended is set if the log has all batches of the previous version, also if it is compacted.
	Extended bool
	// Past is nil unless the log is that of a recovery point.
	Past *Range
}

// NewView returns the view of a log, which a query with Tails and without Seek has returned.
func (s *Shared) NewView(l *catalog.Reader, o Origin) *View {
	v := &View{shared: s, id: s.lastID.Add(1), log: l, tail: l.TailParts(), Start: l.Start}
	v.Learned = &Learned{stored: max(l.Start, l.End()), compacted: l.Compacted}
	for _, f := range l.Findings() {
		if f.Kind.Severity() == catalog.Loss || f.Kind == catalog.Pending {
			v.losses = append(v.losses, f)
		}
	}
	v.Position = Position{End: v.stored, epochs: l.Kafka().Epochs, stable: new(atomic.Uint64)}

	if o.Past != nil {
		v.limitTo(*o.Past)
	} else if o.Before.stable != nil {
		v.continueFrom(o.Before)
	}
	v.inherit(o.Previous, o.Extended)
	return v
}

// limitTo gives the view the offsets of a recovery point.
func (v *View) limitTo(r Range) {
	v.past = true
	v.Start, v.End = r.Start, r.End
	v.stored = min(v.stored, r.End)
	v.losses = slices.DeleteFunc(v.losses, func(f catalog.Finding) bool { return f.From >= r.End })

	why := r.Losses
	if len(why) == 0 && v.stored < r.End && r.Start < r.End {
		why = []string{fmt.Sprintf("offsets %d to %d are no longer in the store", v.stored, r.End-1)}
	}
	if len(why) > 0 {
		v.losses = append(v.losses, catalog.Finding{Kind: catalog.Gap, From: v.stored, To: catalog.Unbounded, Text: strings.Join(why, "; ")})
	}
}

// continueFrom keeps the end, the last stable offset and the leader epoch from moving back, except
// for the records that an election has replaced.
func (v *View) continueFrom(before Position) {
	diverges := divergence(v.epochs, before.epochs)
	if v.LeaderEpoch() < before.LeaderEpoch() {
		// The store no longer shows an election, so its records after that one are outdated.
		v.stored = min(v.stored, diverges)
		v.End = v.stored
		v.epochs, diverges = before.epochs, math.MaxUint64
	}

	kept := min(before.End, max(diverges, v.Start))
	v.End = max(v.End, kept)
	if kept == before.End {
		v.stable = before.stable
		return
	}
	v.Replaced = &kept
	v.stable.Store(min(before.stable.Load(), kept))
}

// divergence returns the first offset at which two versions of a log have different records.
//
// They agree up to their last common epoch, even if it seems to begin at different offsets. Kafka
// raises that offset when it deletes records, so [0:0 2:10] may be followed by [0:0 2:12].
func divergence(a, b kafka.Epochs) uint64 {
	for i, e := range slices.Backward(a) {
		j := slices.IndexFunc(b, func(other kafka.Epoch) bool { return other.Epoch == e.Epoch })
		if j >= 0 {
			return a[i:].DivergesAt(b[j:])
		}
	}
	return a.DivergesAt(b)
}

// inherit takes over what the previous version has learned about batches that have not changed.
func (v *View) inherit(previous *Learned, extended bool) {
	v.memory, v.openID = &memory{id: v.id}, v.id
	if previous == nil || v.Replaced != nil || previous.stored > v.stored {
		return
	}
	// The earlier state has left out the transactions around a gap, which may be filled now.
	if !slices.Equal(previous.losses, v.losses) {
		return
	}

	// The log cleaner removes no open transaction, but it does remove aborted ones with their markers.
	v.openID = previous.openID
	if state := previous.open.Load(); state != nil {
		resumed := &openState{next: state.next}
		resumed.Open = maps.Collect(maps.All(state.Open))
		maps.Copy(resumed.Open, state.Kept)
		v.open.Store(resumed)
	}

	mayBeCleaned := !extended && (v.compacted || previous.compacted)
	if !mayBeCleaned && previous.memory != nil {
		v.memory = previous.memory
	}
}

// LeaderEpoch returns the newest leader epoch, or -1 if the store records none.
func (p Position) LeaderEpoch() int32 { return p.epochs.Last().Epoch }

// EpochAt returns the leader epoch of an offset, or -1.
func (p Position) EpochAt(offset uint64) int32 { return p.epochs.At(offset) }

// EpochEnd returns the highest epoch of the log up to the given one, and the offset at which the next
// one begins. The newest epoch has no end, because the cluster may be ahead of the store: a client
// whose position is beyond End must not take that for a truncation.
func (p Position) EpochEnd(epoch int32) (found int32, end uint64) {
	found = epoch
	for _, e := range p.epochs {
		if e.Epoch > epoch {
			return found, e.Start
		}
		found = e.Epoch
	}
	return found, math.MaxInt64
}

// Missing returns the number of offsets before End that the store had earlier, and lacks now.
func (v *View) Missing() uint64 {
	if v.past { // its losses say so
		return 0
	}
	return v.End - v.stored
}

// Log returns the catalog's log. The caller must not modify it.
func (v *View) Log() *catalog.Reader { return v.log }

// readable returns the offset before which a reader from an offset must stop. loss is nil, or the
// gap or conflict that begins there.
func (v *View) readable(from uint64) (end uint64, loss *catalog.Finding) {
	for i, f := range v.losses {
		if f.To >= from {
			return min(f.From, v.stored), &v.losses[i]
		}
	}
	return v.stored, nil
}

// lossError returns the error for a reader that has reached a loss. It is nil if there is no loss, or
// if a running replica is expected to supply the records.
func lossError(loss *catalog.Finding) error {
	if loss == nil || loss.Kind == catalog.Pending {
		return nil
	}
	return fmt.Errorf("%w: %s", ErrLost, loss.Text)
}
