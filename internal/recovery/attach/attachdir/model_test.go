package attachdir

import (
	"encoding/binary"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

// This file is the tests' own record of a log. It uses none of the code under test.

var be = binary.BigEndian

const firstTimestamp = 1_700_000_000_000 // milliseconds

type kind int

const (
	plain kind = iota
	inTransaction
	commit
	abort
)

type batch struct {
	kind          kind
	first, last   uint64
	producer      int64 // -1 for none
	producerEpoch int16
	coordinator   int32
	time          int64 // of the last record, in milliseconds
}

// modelLog is a sequence of batches.
type modelLog []batch

// randomLog returns batches of three transactional producers and of others. Their timestamps
// mostly ascend. If compacted is set, some of the other producers' batches are missing.
func randomLog(r *rand.Rand, n int, compacted bool) (h modelLog) {
	next, open := uint64(0), map[int64]bool{}
	for len(h) < n {
		b := batch{first: next, last: next + r.Uint64N(3), producer: r.Int64N(5) - 1, producerEpoch: 2, time: firstTimestamp + int64(len(h))*100 + r.Int64N(150)}
		switch {
		case b.producer < 1:
		case open[b.producer] && r.IntN(4) == 0:
			b.kind, b.last, b.coordinator, open[b.producer] = commit+kind(r.IntN(2)), next, 3, false
		default:
			b.kind, open[b.producer] = inTransaction, true
		}
		next = b.last + 1
		if !compacted || b.kind != plain || r.IntN(2) == 0 {
			h = append(h, b)
		}
	}
	return h
}

func (h modelLog) next() uint64 { return h[len(h)-1].last + 1 }

func (b batch) encode(leaderEpoch uint32) []byte {
	values := make([][]byte, b.last-b.first+1)
	for i := range values {
		values[i] = slices.Repeat(be.AppendUint64(nil, b.first), 40)
	}
	out := kafka.EncodeBatch(b.first, time.UnixMilli(b.time-int64(len(values)-1)), values)
	attributes := map[kind]uint16{inTransaction: 0x10, commit: 0x30, abort: 0x30}[b.kind]
	if b.kind >= commit {
		markerType := map[kind]byte{abort: 0, commit: 1}[b.kind]
		out = append(out[:61], 32, 0, 0, 0, 8, 0, 0, 0, markerType, 12, 0, 0, 0, 0, 0, byte(b.coordinator), 0)
	}
	be.PutUint32(out[12:], leaderEpoch)
	be.PutUint16(out[21:], attributes)
	be.PutUint64(out[43:], uint64(b.producer))
	be.PutUint16(out[51:], uint16(b.producerEpoch))
	kafka.SealBatch(out)
	return out
}

func (h modelLog) encode(leaderEpoch uint32) (out []byte) {
	for _, b := range h {
		out = append(out, b.encode(leaderEpoch)...)
	}
	return out
}

// shifted returns the log with other producer ids.
func (h modelLog) shifted(shift uint16) modelLog {
	out := slices.Clone(h)
	for i := range out {
		if out[i].producer >= 0 {
			out[i].producer += int64(shift) << 48
		}
	}
	return out
}

// open returns the first offset of each transaction that is open at the end, by producer.
func (h modelLog) open() map[int64]uint64 {
	open := map[int64]uint64{}
	for _, b := range h {
		if _, ok := open[b.producer]; b.kind == inTransaction && !ok {
			open[b.producer] = b.first
		} else if b.kind >= commit {
			delete(open, b.producer)
		}
	}
	return open
}

// snapshot returns the producer snapshot at the end of the log.
func (h modelLog) snapshot() []byte {
	open := h.open()
	body := be.AppendUint32(nil, uint32(len(open)))
	for _, producer := range slices.Sorted(maps.Keys(open)) {
		body = be.AppendUint16(be.AppendUint64(body, uint64(producer)), 2)
		body = be.AppendUint64(append(body, make([]byte, 28)...), open[producer])
	}
	return append(be.AppendUint32([]byte{0, 1}, crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli))), body...)
}

// txnIndex returns the transaction index of the batches from the index from on.
func (h modelLog) txnIndex(from int) (out []byte) {
	for i := from; i < len(h); i++ {
		if b := h[i]; b.kind == abort {
			stable := slices.Min(append(slices.Collect(maps.Values(h[:i+1].open())), b.last+1))
			out = append(out, 0, 0)
			for _, field := range []uint64{uint64(b.producer), h[:i].open()[b.producer], b.last, stable} {
				out = be.AppendUint64(out, field)
			}
		}
	}
	return out
}

// within returns the longest prefix of the batches from start on that are not later than until.
func (h modelLog) within(start uint64, until int64) (out modelLog) {
	for _, b := range h {
		if b.last < start {
			continue
		}
		if b.time > until {
			break
		}
		out = append(out, b)
	}
	return out
}

// committed returns the base offsets of the batches that a read_committed consumer may see.
func (h modelLog) committed() (offsets []uint64) {
	for i, b := range h {
		end := slices.IndexFunc(h[i:], func(m batch) bool { return m.producer == b.producer && m.kind >= commit })
		if b.kind == plain || (b.kind == inTransaction && end >= 0 && h[i+end].kind == commit) {
			offsets = append(offsets, b.first)
		}
	}
	return offsets
}

// readCommitted returns what a consumer sees that fetches one batch at a time. It filters as Kafka
// does, by the transaction indexes of the batch's segment and of later ones.
func (h modelLog) readCommitted(indexesFrom func(offset uint64) []byte) (offsets []uint64) {
	for _, b := range h {
		aborted := false
		for entry := range slices.Chunk(indexesFrom(b.first), 34) {
			producer, first, last, stable := int64(be.Uint64(entry[2:])), be.Uint64(entry[10:]), be.Uint64(entry[18:]), be.Uint64(entry[26:])
			aborted = aborted || (producer == b.producer && first <= b.last && last >= b.first)
			if stable > b.last {
				break
			}
		}
		if b.kind == plain || (b.kind == inTransaction && !aborted) {
			offsets = append(offsets, b.first)
		}
	}
	return offsets
}
