package kafka

import (
	"bufio"
	"fmt"
	"io"
	"math"
	"slices"
)

// indexInterval is the default of Kafka's index.interval.bytes. Any interval gives valid indexes.
const indexInterval = 4096

// Indexes is the result of Replay.
type Indexes struct {
	// Offset, Time and Aborted are the contents of the .index, .timeindex and .txnindex files. Each
	// is nil if it has no entry.
	Offset, Time, Aborted []byte
	// Open has the transactions that are open at the end of the segment, ascending by FirstOffset.
	Open []Transaction
	// AbortMarkers counts the abort markers. A marker whose producer has no open transaction is
	// counted, but gets no entry in Aborted.
	AbortMarkers int
	// Transactional is set if the segment has a transactional batch or a marker.
	Transactional bool
}

// Replay reads the segment with the given base offset from r, verifies the CRC of each batch, and
// rebuilds the index files as Kafka's log recovery does. open has the transactions that are open at
// base, and is not modified. Memory grows with the indexes and the number of transactional
// producers, not with the size of a batch. Damage is reported as ErrCorrupt, and an error of r is
// wrapped.
func Replay(r io.Reader, base uint64, open []Transaction) (Indexes, error) {
	s := replay{base: base, next: base, maxTimestamp: noTimestamp, indexedTimestamp: noTimestamp}
	s.Open = slices.SortedFunc(slices.Values(open), byFirstOffset)
	s.coordinators = map[int64]int32{}
	for in := bufio.NewReaderSize(r, bufferSize); ; {
		b, err := readBatch(in)
		if err == io.EOF {
			break
		}
		if err == nil {
			err = s.apply(b)
		}
		if err != nil {
			return Indexes{}, fmt.Errorf("segment %d, batch at byte %d: %w", base, s.position, err)
		}
	}
	s.indexTime()
	if len(s.Open) == 0 {
		s.Open = nil
	}
	return s.Indexes, nil
}

// replay is the state between two batches.
type replay struct {
	Indexes
	base, next                     uint64 // next is the lowest offset that the next batch may have
	position, indexedPosition      int64
	maxTimestamp, indexedTimestamp int64
	maxTimestampOffset             uint64
	coordinators                   map[int64]int32 // by producer id, the epoch of its last marker
}

func (s *replay) apply(b batch) error {
	// The CRC does not cover a batch's offset, and an index entry has 31 bits for each number.
	if b.first < s.next || b.last-s.base > math.MaxInt32 || s.position > math.MaxInt32 {
		return fmt.Errorf("%w: offsets %d to %d, expected %d", ErrCorrupt, b.first, b.last, s.next)
	}
	if b.maxTimestamp > s.maxTimestamp {
		s.maxTimestamp = b.maxTimestamp
		s.maxTimestampOffset = b.last
	}
	if s.position-s.indexedPosition > indexInterval {
		s.Offset = be.AppendUint32(s.Offset, uint32(b.last-s.base))
		s.Offset = be.AppendUint32(s.Offset, uint32(s.position))
		s.indexedPosition = s.position
		s.indexTime()
	}
	s.position += b.size
	s.next = b.last + 1
	if b.transactional || b.ends {
		s.Transactional = true
		s.track(b)
	}
	return nil
}

// indexTime adds the highest timestamp so far to the time index, unless the index has it.
func (s *replay) indexTime() {
	if s.maxTimestamp > s.indexedTimestamp {
		s.Time = be.AppendUint64(s.Time, uint64(s.maxTimestamp))
		s.Time = be.AppendUint32(s.Time, uint32(s.maxTimestampOffset-s.base))
		s.indexedTimestamp = s.maxTimestamp
	}
}

// track applies a transactional batch or a marker to the open transactions.
func (s *replay) track(b batch) {
	i := slices.IndexFunc(s.Open, func(t Transaction) bool { return t.ProducerID == b.producerID })
	switch {
	case b.ends:
		s.end(b, i)
	case i >= 0:
		s.Open[i].ProducerEpoch = b.producerEpoch
	default:
		coordinator, known := s.coordinators[b.producerID]
		if !known {
			coordinator = -1
		}
		s.Open = append(s.Open, Transaction{b.producerID, b.producerEpoch, coordinator, b.first})
	}
}

// end applies a marker to the open transaction at index i, which is negative if there is none.
func (s *replay) end(marker batch, i int) {
	s.coordinators[marker.producerID] = marker.coordinatorEpoch
	if marker.aborts {
		s.AbortMarkers++
	}
	if i < 0 {
		return
	}
	first := s.Open[i].FirstOffset
	s.Open = slices.Delete(s.Open, i, i+1)
	if !marker.aborts {
		return
	}
	lastStable := marker.last + 1
	if len(s.Open) > 0 {
		lastStable = s.Open[0].FirstOffset
	}
	s.Aborted = be.AppendUint16(s.Aborted, 0) // the entry's version
	for _, field := range [...]uint64{uint64(marker.producerID), first, marker.last, lastStable} {
		s.Aborted = be.AppendUint64(s.Aborted, field)
	}
}
