package cat

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// decodeAll returns the records of whole batches.
func decodeAll(f *inflater, data []byte) (all []writtenRecord, err error) {
	c := &chunk{data: data}
	err = c.index(int64(len(data)), segment.Kafka)
	for _, b := range c.batches {
		err = errors.Join(err, f.decodeKafka(c.bytes(b), func(r *record) error {
			if text := appendJSON([]byte(`{"offset":`), r); !json.Valid(text) {
				panic(string(text))
			}
			all = append(all, writtenRecord{offset: r.offset, timestamp: r.timestamp, key: slices.Clone(r.key), value: slices.Clone(r.value)})
			return nil
		}))
	}
	return all, err
}

func realSegments() (segments [][]byte) {
	for _, path := range must(filepath.Glob("../broker/segment/testdata/kafka/*/*.log")) {
		segments = append(segments, must(os.ReadFile(path)))
	}
	return segments
}

// The segments that Kafka wrote, in every codec and message version, decode as in franz-go's consumer.
func TestRealSegments(t *testing.T) {
	f, total := must(newInflater(DefaultMaxBatchSize)), 0
	for i, data := range realSegments() {
		fetched, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{}, &kmsg.FetchResponseTopicPartition{RecordBatches: data}, kgo.DefaultDecompressor(), nil)
		var want []writtenRecord
		for _, r := range fetched.Records {
			want = append(want, writtenRecord{offset: uint64(r.Offset), timestamp: r.Timestamp.UnixMilli(), key: r.Key, value: r.Value})
			if r.Timestamp.IsZero() {
				want[len(want)-1].timestamp = noTimestamp
			}
		}
		got, err := decodeAll(f, data)
		total += len(got)
		if err != nil || fetched.Err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("segment %d: got %d records, want %d: %v, %v", i, len(got), len(want), err, fetched.Err)
		}
	}
	if total < 1000 {
		t.Errorf("only %d records were compared", total)
	}
}

func TestLegacyMessageSets(t *testing.T) {
	f, values := must(newInflater(DefaultMaxBatchSize)), [][]byte{[]byte("a"), []byte("b")}
	stamped := segmenttest.KafkaMessageSet(7, 1, segmenttest.Epoch, values)
	stamped[kafka.MagicAt+1] |= kafka.LogAppendTime
	if got, err := decodeAll(f, stamped); err != nil || got[0].offset != 7 || got[0].timestamp != got[1].timestamp {
		t.Errorf("a set with the broker's timestamp: %+v, %v", got, err)
	}
	// The frame has one uncompressed block, and the header checksum that version 0 computes.
	inner := segmenttest.KafkaMessages(7, 0, segmenttest.Epoch, values)
	frame := slices.Concat([]byte("\x04\x22\x4d\x18\x60\x40\x1a"), []byte{byte(len(inner)), 0, 0, 0x80}, inner, make([]byte, 4))
	lz4 := segmenttest.KafkaMessage(8, 0, segmenttest.Epoch, nil, frame)
	lz4[kafka.MagicAt+1] = byte(kgo.CodecLz4)
	if got, err := decodeAll(f, lz4); err != nil || len(got) != 2 || got[0].offset != 7 {
		t.Errorf("an LZ4 set of version 0: %+v, %v", got, err)
	}
}

func TestUnusualBatches(t *testing.T) {
	f := must(newInflater(DefaultMaxBatchSize))
	const nanoseconds = 1_700_000_000_000_000_000 // a producer's mistake
	batch := encode(0, 1, 0, -1, []writtenRecord{{timestamp: nanoseconds}, {offset: 1}})
	if got, err := decodeAll(f, batch); err != nil || got[0].timestamp != nanoseconds || got[1].timestamp != 0 {
		t.Errorf("got %+v, %v", got, err)
	}
	for _, count := range []byte{1, 3} {
		batch[60] = count
		kafka.SealBatch(batch)
		if _, err := decodeAll(f, batch); !errors.Is(err, errMalformed) {
			t.Errorf("2 records with the count %d: %v", count, err)
		}
	}
}

// A Java producer streams, so its frames declare the window of their level, and no content size.
func TestZstdWithLargeWindow(t *testing.T) {
	const window128MiB, rleBlock, lastBlock = 17 << 3, 1 << 1, 1
	f := must(newInflater(1 << 16))

	for size, fits := range map[int]bool{100: true, 1 << 16: true, 1<<16 + 1: false} {
		header := size<<3 | rleBlock | lastBlock
		frame := []byte{0x28, 0xb5, 0x2f, 0xfd, 0, window128MiB, byte(header), byte(header >> 8), byte(header >> 16), 'a'}

		var got string
		err := f.inflate(frame, int(kgo.CodecZstd), func(plain []byte) error { got = string(plain); return nil })
		if fits != (got == strings.Repeat("a", size)) || fits == errors.As(err, new(tooLargeError)) {
			t.Errorf("%d bytes: got %d, %v", size, len(got), err)
		}
	}
}

func FuzzDecode(f *testing.F) {
	for _, data := range realSegments() {
		f.Add(data[:min(len(data), 2000)])
	}
	f.Add(encode(0, 0, 0, -1, []writtenRecord{{headers: []kmsg.Header{header("a", nil), header("a", []byte{0xff})}}}))
	f.Add([]byte("\x02\x01\x00\x00\x00a\x02\x02\x00\x00\x00hi"))
	inflater := must(newInflater(1 << 20))
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = decodeAll(inflater, data) // it must not panic
		if text := append(appendIggyHeaders([]byte("["), data), ']'); !json.Valid(text) {
			t.Errorf("invalid Iggy headers: %s", text)
		}
	})
}

// FuzzField compares the encoder with encoding/json.
func FuzzField(f *testing.F) {
	for c := range 256 {
		f.Add(append(append([]byte("é-1234567890")[:c%14], byte(c)), " !#[]\u2028\x7f12345678"[c%5:]...))
	}
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, content []byte) {
		var got field
		text := append(appendField([]byte("{"), "value", content), '}')
		if err := json.Unmarshal(text, &got); err != nil || !utf8.Valid(text) || bytes.ContainsRune(text, '\n') ||
			!bytes.Equal(got.value(), content) || (got.ValueBase64 == nil) != utf8.Valid(content) {
			t.Errorf("%q is encoded as %s: %v", content, text, err)
		}
	})
}
