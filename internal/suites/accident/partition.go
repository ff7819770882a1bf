package accident

import (
	endian "encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/testutil/fakekafka"
)

// partition replicates a log between the brokers, and is the ledger of its records. It never learns
// a record from a disk or from tierfs.
type partition struct {
	w        *world
	name     string
	topicID  string
	replicas []*node

	epoch      int32
	start, end uint64
	batches    []batch // the log, without what an election or log recovery has cut off its end
	discarded  []batch // what has left the log, except by retention

	committed map[record]bool // ever; after an accident, an offset can have several
}

type record struct {
	Offset uint64 `json:"offset"`
	Value  string `json:"value"`
}

type batch struct {
	records []record
	data    []byte
	rolls   bool // begins a segment
	cleaned bool // the cleaner has removed or rewritten it
}

func (b batch) base() uint64 { return b.records[0].Offset }
func (b batch) next() uint64 { return b.base() + recordsPerBatch }

func (w *world) addPartition(name, topicID string, replicas ...*node) *partition {
	p := &partition{w: w, name: name, topicID: topicID, replicas: slices.Clone(replicas), committed: map[record]bool{}}
	w.logs[name] = p
	return p
}

// nextBatch adds a batch to the ledger's log. No two records of a world have the same value.
func (p *partition) nextBatch() batch {
	b := batch{rolls: p.end%recordsPerSegment < recordsPerBatch}
	var values [][]byte
	for offset := p.end; offset < p.end+recordsPerBatch; offset++ {
		value := fmt.Sprintf("%s epoch %d offset %d ", p.name, p.epoch, offset)
		value += hex.EncodeToString(segmenttest.Payload(offset, p.w.plan.valueSize/2))
		value = value[:p.w.plan.valueSize]
		b.records = append(b.records, record{offset, value})
		values = append(values, []byte(value))
	}

	const leaderEpochAt = 12 // outside of the checksum
	b.data = segmenttest.KafkaBatch(p.end, time.Now(), values)
	endian.BigEndian.PutUint32(b.data[leaderEpochAt:], uint32(p.epoch))

	p.batches = append(p.batches, b)
	p.end = b.next()
	return b
}

// running returns the replicas whose broker runs.
func (p *partition) running() []*node {
	return slices.DeleteFunc(slices.Clone(p.replicas), func(n *node) bool { return n.broker == nil })
}

// produce appends batches to all running replicas, and commits them.
func (p *partition) produce(batches int) {
	for range batches {
		replicas := p.running()
		if len(replicas) == 0 {
			return
		}
		b := p.nextBatch()
		for _, r := range b.records {
			p.committed[r] = true
		}
		for _, n := range replicas {
			n.do(n.broker.Append(p.name, b.data, b.rolls))
		}
	}
	p.commit()
}

// commit moves the high watermark to the end of the log.
func (p *partition) commit() {
	for _, n := range p.running() {
		n.do(n.broker.Commit(p.name, p.end))
	}
	p.w.kafka.SetOffsets(p.name, fakekafka.Offsets{Start: p.start, HighWatermark: p.end, LeaderEpoch: p.epoch})
}

// elect begins a leader epoch. It prefers a replica without an accident, as Kafka prefers one that has
// not restarted. The log continues at the leader's end, and the followers catch up.
func (p *partition) elect() {
	replicas := p.running()
	if len(replicas) == 0 {
		return
	}
	healthy := slices.IndexFunc(replicas, func(n *node) bool { return !n.struck })
	p.lead(replicas[max(healthy, 0)])
}

func (p *partition) lead(leader *node) {
	log := leader.broker.Logs[p.name]
	p.epoch++
	p.start = log.Start
	p.discardFrom(log.End)
	p.w.step("%s leads %s in epoch %d from offset %d", leader.name, p.name, p.epoch, p.end)

	leader.do(leader.broker.Lead(p.name, p.epoch))
	for _, n := range p.running() {
		p.catchUp(n)
	}
	p.commit()
}

// discardFrom ends the ledger's log at an offset.
func (p *partition) discardFrom(offset uint64) {
	p.end = offset
	first := slices.IndexFunc(p.batches, func(b batch) bool { return b.next() > offset })
	if first < 0 {
		return
	}
	p.discarded = append(p.discarded, p.batches[first:]...)
	p.batches = p.batches[:first]
}

// catchUp truncates a follower to the last batch boundary that it shares with the leader, and
// appends the rest.
func (p *partition) catchUp(n *node) {
	end := n.broker.Logs[p.name].End
	if end == p.end {
		return
	}
	common := min(end, p.end)
	if i := slices.IndexFunc(p.batches, func(b batch) bool { return b.next() > common }); i >= 0 {
		common = min(common, p.batches[i].base())
	}
	if common < end && !n.do(n.broker.Truncate(p.name, common)) {
		return
	}

	for _, b := range p.batches {
		missing := b.base() >= n.broker.Logs[p.name].End
		if missing && !n.do(n.broker.Append(p.name, b.data, b.rolls)) {
			return
		}
	}
}

// expire deletes the records below an offset on all replicas.
func (p *partition) expire(start uint64) {
	p.start = start
	for _, n := range p.running() {
		n.do(n.broker.Expire(p.name, start))
	}
	p.commit()
}

// records returns the records of the log from an offset on.
func (p *partition) records(from uint64) (all []record) {
	for _, b := range p.batches {
		if b.base() >= from {
			all = append(all, b.records...)
		}
	}
	return all
}

// segment returns the bytes of the segment with a base offset.
func (p *partition) segment(base uint64) (data []byte) {
	for _, b := range p.batches {
		if b.base() >= base && b.base() < base+recordsPerSegment {
			data = append(data, b.data...)
		}
	}
	return data
}
