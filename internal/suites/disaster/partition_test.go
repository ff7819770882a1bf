package disaster

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

type batchKind int

const (
	plainData batchKind = iota
	transactionalData
	commitMarker
	abortMarker
)

// batch is a record batch. Batches form a tree, because unclean elections and clones branch off,
// and a lineage is the path to one batch, its tip. A nil tip is the empty lineage.
type batch struct {
	prev       *batch
	topicID    string
	partition  string
	base, next uint64
	epoch      int
	epochFirst uint64 // the first offset of its leader epoch
	kind       batchKind
	producer   int64
	open       map[int64]uint64 // first offsets of the transactions that are open after it
	time       time.Time
	rolls      bool // segment.ms has passed, so every replica rolls before this batch
	data       []byte

	producerEpoch int16 // 0 unless the producer's transactions span partitions

	deletedBelow uint64 // the highest log start offset that has reached into this batch

	secured bool      // the backup has had the time to store it
	removed time.Time // when a log start offset first reached into it, or zero
}

func (b *batch) end() uint64 {
	if b == nil {
		return 0
	}
	return b.next
}

func (b *batch) openTransactions() map[int64]uint64 {
	if b == nil {
		return nil
	}
	return b.open
}

// before returns the last batch of the lineage that ends at or before an offset.
func (b *batch) before(offset uint64) *batch {
	for b != nil && b.next > offset {
		b = b.prev
	}
	return b
}

// contains reports whether the lineage of other is a prefix of b's.
func (b *batch) contains(other *batch) bool { return b.before(other.end()) == other }

// common returns the tip of the longest prefix that two lineages share.
func (b *batch) common(other *batch) *batch {
	for !other.contains(b) {
		b = b.prev
	}
	return b
}

// since returns the batches of the lineage that have records at or above an offset.
func (b *batch) since(offset uint64) (batches []*batch) {
	for ; b != nil && b.next > offset; b = b.prev {
		batches = append(batches, b)
	}
	slices.Reverse(batches)
	return batches
}

// partition is the true log of a partition, and the controller's state for it.
type partition struct {
	name, topicID string
	tip           *batch
	start         uint64
	epoch         int
	leader        *broker // nil if the partition is offline
	assigned      []*broker
	deleted       bool
	recreated     bool // an earlier topic had the same name
	forked        bool // an unclean election has changed the log
	compacted     bool // its cleanup.policy includes compact

	// secured and securedStart are the end and the start of the log that the backup must have by now.
	secured      *batch
	securedStart uint64

	incomplete []*recoveredLog // what restores of the cluster's brokers have made with --gaps keep
}

func (p *partition) key() replicaKey { return replicaKey{p.name, p.topicID} }

// newBatch appends a batch to the true log.
func (p *partition) newBatch(kind batchKind, producer int64, records int) *batch {
	b := &batch{
		prev: p.tip, topicID: p.topicID, partition: p.name, base: p.tip.end(), next: p.tip.end() + uint64(records),
		epoch: p.epoch, epochFirst: p.tip.end(), kind: kind, producer: producer, open: map[int64]uint64{}, time: time.Now(),
	}
	if p.tip != nil && p.tip.epoch == p.epoch {
		b.epochFirst = p.tip.epochFirst
	}
	maps.Copy(b.open, p.tip.openTransactions())
	if _, open := b.open[producer]; kind == transactionalData && !open {
		b.open[producer] = b.base
	} else if kind == commitMarker || kind == abortMarker {
		delete(b.open, producer)
	}
	p.tip = b
	return b
}

// everDeleted is the highest log start offset that the present lineage has had. It is above
// p.start after the election of a replica that had missed a deletion.
func (p *partition) everDeleted() uint64 { return max(p.start, p.tip.everDeleted()) }

// everDeleted is the highest log start offset that has reached into the lineage.
func (b *batch) everDeleted() (offset uint64) {
	for ; b != nil; b = b.prev {
		offset = max(offset, b.deletedBelow)
	}
	return offset
}

// elect makes a broker the leader. Its log becomes the true log.
func (p *partition) elect(b *broker) {
	r := b.replicas[p.name]
	p.epoch++
	if r.tip != p.tip || r.start < p.securedStart { // the new leader may have to upload its log first
		p.secured, p.securedStart = nil, 0
	}
	if r.tip != p.tip && !b.clone {
		p.forked = true
		for _, one := range p.tip.since(0) {
			one.secured = false
		}
	}
	p.leader, p.tip, p.start = b, r.tip, r.start
	r.lagging, r.unwritten = false, &epochEntry{p.epoch, r.tip.end()}
	r.writeEpochs()
}

// inSync returns the running brokers whose replica has the whole log.
func (p *partition) inSync() []*broker {
	return filter(p.assigned, func(b *broker) bool {
		r := b.replicas[p.name]
		return b.running() && r != nil && r.partition == p && r.tip == p.tip
	})
}

// raiseStart deletes the records below an offset on the leader.
func (p *partition) raiseStart(offset uint64) {
	p.start = max(p.start, offset)
	for b := p.tip; b != nil; b = b.prev {
		if b.base < p.start {
			b.deletedBelow = max(b.deletedBelow, min(p.start, b.next))
			b.removed = cmp.Or(b.removed, time.Now())
		}
	}
	p.leader.replicas[p.name].raiseStart(p.start)
}

func filter[T any](all []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(one T) bool { return !keep(one) })
}
