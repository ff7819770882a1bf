package kafka

import (
	"math"
	"slices"
	"sort"
)

// NoEpoch stands for an unknown leader epoch.
const NoEpoch = -1

// Epoch is one entry of Kafka's leader-epoch-checkpoint: the first offset of a leader epoch.
type Epoch struct {
	Epoch int32
	Start uint64
}

// Epochs lists the leader epochs of a log, ascending in both fields. Two logs that have the same
// epoch at an offset have the same records up to there, because only one leader writes in an epoch.
//
// Examples write an entry as epoch:offset. In [0:0 2:15], epoch 0 has the offsets 0 to 14.
type Epochs []Epoch

// At returns the epoch of an offset, or [NoEpoch] for an offset before the first entry.
func (es Epochs) At(offset uint64) int32 {
	i := sort.Search(len(es), func(i int) bool { return es[i].Start > offset })
	if i == 0 {
		return NoEpoch
	}
	return es[i-1].Epoch
}

// Between returns the entries that apply to the offsets from first to last, inclusive.
func (es Epochs) Between(first, last uint64) Epochs {
	from := sort.Search(len(es), func(i int) bool { return es[i].Start > first })
	to := sort.Search(len(es), func(i int) bool { return es[i].Start > last })
	return es[min(max(from-1, 0), to):to]
}

// MayHave reports whether a record of that epoch and offset may be in the log. An unknown epoch on
// either side matches every epoch.
func (es Epochs) MayHave(epoch int32, offset uint64) bool {
	own := es.At(offset)
	return epoch == NoEpoch || own == NoEpoch || own == epoch
}

// OmitsAt reports whether the list skips an epoch at an offset, as [0:0 2:15] skips epoch 1 at 15.
func (es Epochs) OmitsAt(epoch int32, offset uint64) bool {
	return es.At(offset-1) < epoch && epoch < es.At(offset)
}

// FirstOffset returns the offset of the first entry, or 0.
func (es Epochs) FirstOffset() uint64 {
	if len(es) == 0 {
		return 0
	}
	return es[0].Start
}

// Last returns the last entry, or one with [NoEpoch].
func (es Epochs) Last() Epoch {
	if len(es) == 0 {
		return Epoch{Epoch: NoEpoch}
	}
	return es[len(es)-1]
}

// DivergesAt returns the first offset at which two logs have different epochs, or math.MaxUint64 if
// there is none.
func (es Epochs) DivergesAt(other Epochs) uint64 {
	offset := uint64(math.MaxUint64)
	for _, e := range slices.Concat(es, other) {
		if !other.MayHave(es.At(e.Start), e.Start) || es.excludes(e) || other.excludes(e) {
			offset = min(offset, e.Start)
		}
	}
	return offset
}

// excludes reports whether an epoch begins among the log's deleted records, and is too high for them.
// [1:7] excludes 2:3, because no record before offset 7 can have had an epoch above 1.
func (es Epochs) excludes(e Epoch) bool {
	return e.Start < es.FirstOffset() && e.Epoch > es[0].Epoch
}
