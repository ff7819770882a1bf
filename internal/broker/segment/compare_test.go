package segment_test

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/iotest"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

func contained(file, original []byte, f segment.Format) error {
	return segment.CheckContained(bytes.NewReader(file), int64(len(file)), f, bytes.NewReader(original))
}

func flipped(log []byte, at int) []byte {
	log = slices.Clone(log)
	log[at] ^= 1
	return log
}

func TestCheckContained(t *testing.T) {
	for _, f := range batched {
		for _, payload := range []int{50, 200_000} { // a batch of the larger one exceeds the window
			log, _, _ := makers[f](100, 4, 2, payload)
			other, _, _ := makers[f](108, 4, 2, payload)
			batch := len(log) / 4
			garbage := bytes.Repeat([]byte("no batch"), 100)

			for title, c := range map[string]struct {
				file []byte
				want error
			}{
				"same":                          {log, nil},
				"empty":                         {nil, nil},
				"prefix":                        {log[:2*batch], nil},
				"torn":                          {log[:2*batch+70], nil},
				"corrupt":                       {flipped(log, 2*batch-1), nil},
				"zeros":                         {make([]byte, len(log)), nil},
				"text appended":                 {slices.Concat(log, garbage), nil},
				"another segment":               {other, segment.ErrOtherBatch},
				"a batch appended":              {slices.Concat(log, other[:batch]), segment.ErrOtherBatch},
				"a batch left out":              {log[batch:], segment.ErrOtherBatch},
				"another batch after garbage":   {slices.Concat(log[:batch], garbage, other[:batch]), segment.ErrOtherBatch},
				"another batch after a bad one": {slices.Concat(flipped(log[:batch], batch-1), other[:batch]), segment.ErrOtherBatch},
			} {
				if err := contained(c.file, log, f); !errors.Is(err, c.want) {
					t.Errorf("%s, %d bytes, %s: got %v, want %v", f, payload, title, err, c.want)
				}
			}
		}
	}
}

func TestCheckContainedFindsLegacyMessages(t *testing.T) {
	log, _, _ := segmenttest.KafkaOld(0, 4, 2, 50)
	other, _, _ := segmenttest.KafkaOld(8, 4, 2, 60)
	if err := contained(flipped(log, 40), log, segment.Kafka); err != nil {
		t.Error(err)
	}
	if err := contained(slices.Concat([]byte("garbage"), other), log, segment.Kafka); !errors.Is(err, segment.ErrOtherBatch) {
		t.Errorf("got %v", err)
	}
}

func TestCheckContainedReadsTheOriginalOnlyForValidBatches(t *testing.T) {
	log, _, _ := segmenttest.Kafka(0, 2, 2, 50)
	failing := iotest.ErrReader(io.ErrClosedPipe)
	if err := segment.CheckContained(bytes.NewReader(log[1:70]), 69, segment.Kafka, failing); err != nil {
		t.Error(err)
	}
	if err := segment.CheckContained(bytes.NewReader(log), int64(len(log)), segment.Kafka, failing); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("got %v", err)
	}
}

// FuzzCheckContained requires that any bytes are contained in themselves, and that they hide no batch.
func FuzzCheckContained(f *testing.F) {
	for _, format := range batched {
		log, _, _ := makers[format](0, 2, 2, 20)
		f.Add(log)
		f.Add(log[:len(log)-7])
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, format := range batched {
			if err := contained(data, data, format); err != nil {
				t.Errorf("%s: %v", format, err)
			}
			batch, _, _ := makers[format](7, 1, 2, 20)
			if err := contained(slices.Concat(data, batch), data, format); !errors.Is(err, segment.ErrOtherBatch) {
				t.Errorf("%s: a batch after the data gives %v", format, err)
			}
		}
	})
}
