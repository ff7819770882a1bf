package segment_test

import (
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// makers makes segments of each format that has batches, with their indexes. next is the offset
// after the last record.
var makers = map[segment.Format]func(start uint64, batches, recordsPerBatch, payload int) (log, index []byte, next uint64){
	segment.Kafka: segmenttest.Kafka,
	segment.Iggy:  segmenttest.Iggy,
}

var batched = slices.Sorted(maps.Keys(makers))

// made returns a small segment; of a format without batches it is any bytes.
func made(f segment.Format, start uint64) (log, index []byte, next uint64) {
	if make := makers[f]; make != nil {
		return make(start, 5, 4, 300)
	}
	return segmenttest.Payload(1, 7000), nil, start
}

// Each format with batches goes through the tests of this package, and is compared with what a real
// broker wrote.
func TestEveryFormat(t *testing.T) {
	for f := segment.Format(1); f.String() != "unknown format"; f++ {
		if err := segment.Headers(nil, 0, 0, f, nil); errors.Is(err, segment.ErrFormat) {
			continue // it has no batches
		}
		if makers[f] == nil {
			t.Errorf("%s: makers has no function that makes a segment", f)
		}
		if !slices.ContainsFunc(reals, func(r real) bool { return r.format == f }) {
			t.Errorf("%s: reals has no segment that its broker wrote", f)
		}
	}
}
