package segment_test

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// Segments that Kafka's own classes wrote in the old formats, mixed with the current format, verify
// up to the last offset.
func TestRealOldFormats(t *testing.T) {
	log := load(t, "kafka/old-0/00000000000000000000.log")
	sum, batches, err := walk(log, 0, segment.Kafka)
	if err != nil {
		t.Fatal(err)
	}
	want := segment.Summary{End: 164, Size: int64(len(log)), FirstTimestamp: 1700000000015000, MaxTimestamp: 1700000000164000, Batches: 57}
	if diff := cmp.Diff(want, sum); diff != "" {
		t.Fatal(diff)
	}
	agree(t, log, batches, segment.Kafka)
}

// The generator's segments verify, and its index points at batches.
func TestOldFormats(t *testing.T) {
	log, index, next := segmenttest.KafkaOld(1000, 50, 5, 300)
	sum, batches, err := walk(log, 1000, segment.Kafka)
	if err != nil || sum.End != next-1 || sum.MaxTimestamp != segmenttest.Time(next-1).UnixMicro() {
		t.Fatalf("%+v, %v", sum, err)
	}
	agree(t, log, batches, segment.Kafka)
	bounds, err := segment.Boundaries(index, sum.Size, segment.Kafka)
	if err != nil || len(bounds) < 5 {
		t.Fatalf("%d boundaries, %v", len(bounds), err)
	}
	for _, b := range bounds {
		if _, ok := slices.BinarySearch(startsOf(batches), b); !ok {
			t.Fatalf("no message starts at %d", b)
		}
	}
}

// Every kind of damage to a message is detected.
func TestInvalidMessages(t *testing.T) {
	be := binary.BigEndian
	for version := range byte(2) {
		batch := func(base uint64) []byte {
			return segmenttest.KafkaMessageSet(base, version, segmenttest.Epoch, [][]byte{[]byte("a"), []byte("b")})
		}
		for _, c := range []invalid{
			{"offset negative", func(b []byte) { be.PutUint64(b, 1<<63) }, false, segment.ErrNotBatch},
			{"offset repeated", func(b []byte) { be.PutUint64(b, 11) }, false, segment.ErrOrder},
			{"length below the header", func(b []byte) { be.PutUint32(b[8:], 13) }, false, segment.ErrNotBatch},
			{"length negative", func(b []byte) { be.PutUint32(b[8:], 1<<31) }, false, segment.ErrNotBatch},
			{"length one too much", func(b []byte) { be.PutUint32(b[8:], be.Uint32(b[8:])+1) }, false, segment.ErrTorn},
			{"length largest", func(b []byte) { be.PutUint32(b[8:], math.MaxInt32) }, false, segment.ErrTorn},
			{"length one too little", func(b []byte) { be.PutUint32(b[8:], be.Uint32(b[8:])-1) }, false, segment.ErrChecksum},
			{"checksum", func(b []byte) { b[12]++ }, false, segment.ErrChecksum},
			{"attributes", func(b []byte) { b[17]++ }, false, segment.ErrChecksum},
			{"payload", func(b []byte) { b[len(b)-2]++ }, false, segment.ErrChecksum},
			{"all zeros", func(b []byte) { clear(b) }, false, segment.ErrNotBatch},
		} {
			c.run(t, segment.Kafka, batch, segmenttest.KafkaMessageSeal)
		}
	}
}

// A segment may end with a message that is shorter than a batch's header, but not within one.
func TestShortMessageAtTheEnd(t *testing.T) {
	log := segmenttest.KafkaMessages(0, 0, segmenttest.Epoch, [][]byte{nil, nil})
	if _, _, err := walk(log, 0, segment.Kafka); err != nil {
		t.Fatal(err)
	}
	for n := 1; n < len(log); n++ {
		if _, _, err := walk(log[:n], 0, segment.Kafka); n != len(log)/2 && !errors.Is(err, segment.ErrTorn) {
			t.Fatalf("%d bytes: %v", n, err)
		}
	}
}
