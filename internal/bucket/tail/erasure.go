package tail

import (
	"maps"
	"slices"
	"time"
)

// Erasure describes the residue of a volume: the bytes in its packs that no current piece refers to. Its
// times are stored in whole seconds, rounded down.
type Erasure struct {
	// Topics has the earliest time at which Kafka can have removed a record in the residue, by the name of
	// the topic. The name [AnyTopic] stands for residue of which neither the topic nor the age is known.
	Topics map[string]time.Time
	Packs  map[PackID]Residue // the packs with residue, including those that have no piece
}

// AnyTopic is a key of [Erasure.Topics].
const AnyTopic = ""

// Residue describes the residue in one pack.
type Residue struct {
	Since  time.Time // like [Erasure.Topics], for all topics
	Unused time.Time // since when the stored index has had no current piece in the pack, or zero
}

// Capacity returns the size of all pieces in the pack, including their checksums.
func (p StoredPack) Capacity() int64 { return p.contentSize() - int64(len(packHeader)) }

func (e *encoder) erasure(x *Index, entries []Partition) {
	seconds := func(t time.Time) {
		if t.IsZero() {
			e.uint(colErasure, 0)
			return
		}
		e.uint(colErasure, 1)
		e.int(colErasure, x.Written.Unix()-t.Unix())
	}

	for _, p := range entries {
		seconds(p.InLog)
	}
	e.uint(colErasure, uint64(len(x.Erasure.Topics)))
	for _, topic := range slices.Sorted(maps.Keys(x.Erasure.Topics)) {
		e.string(colErasure, topic)
		seconds(x.Erasure.Topics[topic])
	}
	e.uint(colErasure, uint64(len(x.Erasure.Packs)))
	var previous PackID
	for _, id := range slices.Sorted(maps.Keys(x.Erasure.Packs)) {
		e.uint(colErasure, uint64(id-previous))
		seconds(x.Erasure.Packs[id].Since)
		seconds(x.Erasure.Packs[id].Unused)
		previous = id
	}
}

// erasure decodes what follows the times of the entries in colErasure.
func (d *decoder) erasure(written time.Time) *Erasure {
	e := &Erasure{Topics: map[string]time.Time{}, Packs: map[PackID]Residue{}}
	for n := d.uint(colErasure); n > 0 && d.err == nil; n-- {
		topic := d.string(colErasure)
		e.Topics[topic] = d.seconds(written)
	}
	var id PackID
	for n := d.uint(colErasure); n > 0 && d.err == nil; n-- {
		id += PackID(d.uint(colErasure))
		e.Packs[id] = Residue{Since: d.seconds(written), Unused: d.seconds(written)}
	}
	return e
}

func (d *decoder) seconds(written time.Time) time.Time {
	if d.uint(colErasure) == 0 {
		return time.Time{}
	}
	return time.Unix(written.Unix()-d.int(colErasure), 0).UTC()
}
