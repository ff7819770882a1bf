package kafka_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"testing/iotest"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// sample returns a file that Kafka wrote, or nil if it is empty or missing.
func sample(t testing.TB, base uint64, suffix string) []byte {
	t.Helper()
	content, err := os.ReadFile(filepath.Join("testdata", segment.FormatBaseOffset(base)+suffix))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	return append([]byte(nil), content...)
}

// sampleBases returns the base offsets of the sample's segments, and then its end offset.
func sampleBases(t testing.TB) []uint64 {
	t.Helper()
	names, err := filepath.Glob("testdata/*.snapshot")
	if err != nil || len(names) < 2 {
		t.Fatal(names, err)
	}
	bases := []uint64{0}
	for _, name := range names {
		base, _, _ := segment.ParseBaseOffset(filepath.Base(name))
		bases = append(bases, base)
	}
	return bases
}

func TestReplayWritesWhatKafkaWrote(t *testing.T) {
	bases := sampleBases(t)
	var open []kafka.Transaction
	for i, base := range bases[:len(bases)-1] {
		before := slices.Clone(open)
		got, err := kafka.Replay(iotest.OneByteReader(bytes.NewReader(sample(t, base, ".log"))), base, open)
		if err != nil || !slices.Equal(open, before) {
			t.Fatalf("segment %d: %v; the argument is now %v", base, err, open)
		}
		if open, err = kafka.OpenTransactions(sample(t, bases[i+1], ".snapshot")); err != nil || len(open) == 0 {
			t.Fatalf("snapshot %d: %v, %v", bases[i+1], open, err)
		}
		want := kafka.Indexes{
			Offset: sample(t, base, ".index"), Time: sample(t, base, ".timeindex"), Aborted: sample(t, base, ".txnindex"), Open: open,
			Transactional: true,
		}
		want.AbortMarkers = len(want.Aborted) / 34
		if !reflect.DeepEqual(got, want) {
			t.Errorf("segment %d:\n got %v\nwant %v", base, got, want)
		}
	}
}

func TestReplayOldFormats(t *testing.T) {
	log, _, next := segmenttest.KafkaOld(100, 50, 5, 200)
	got, err := kafka.Replay(bytes.NewReader(log), 100, nil)
	if err != nil || got.Aborted != nil || got.Open != nil {
		t.Fatal(got, err)
	}
	starts, err := segment.Boundaries(got.Offset, int64(len(log)), segment.Kafka)
	if err != nil || len(starts) < 5 {
		t.Fatal(starts, err)
	}
	for _, start := range starts {
		if covered, err := segment.Check(log[start:], segment.Kafka, 100, next); err != nil || start+covered != int64(len(log)) {
			t.Errorf("no batch starts at %d: %v", start, err)
		}
	}
	if last := int64(binary.BigEndian.Uint64(got.Time[len(got.Time)-12:])); last != segmenttest.Time(next-1).UnixMilli() {
		t.Errorf("the time index ends at %d", last)
	}
}

func TestReplayTellsDamageFromReadErrors(t *testing.T) {
	log, _, _ := segmenttest.Kafka(10, 3, 100, 1000) // a batch is larger than the buffer
	flipped := slices.Clone(log)
	flipped[len(log)-1] ^= 1
	for name, damaged := range map[string][]byte{
		"flipped bit": flipped, "truncated": log[:len(log)-1], "zeros": append(slices.Clone(log), make([]byte, 100)...),
		"repeated offsets": slices.Concat(log, log), "torn header": log[:40],
	} {
		if _, err := kafka.Replay(bytes.NewReader(damaged), 10, nil); !errors.Is(err, kafka.ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for _, n := range []int{0, 40, 70_000, len(log)} {
		broken := io.MultiReader(bytes.NewReader(log[:n]), iotest.ErrReader(io.ErrUnexpectedEOF))
		if _, err := kafka.Replay(broken, 10, nil); !errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, kafka.ErrCorrupt) {
			t.Errorf("a read error after %d bytes: %v", n, err)
		}
	}
	for _, whole := range [][]byte{nil, log} {
		if _, err := kafka.Replay(bytes.NewReader(whole), 10, nil); err != nil {
			t.Error(err)
		}
	}
}

func TestDamagedSnapshot(t *testing.T) {
	snapshot := sample(t, sampleBases(t)[1], ".snapshot")
	for i := range snapshot {
		flipped := slices.Clone(snapshot)
		flipped[i] ^= 4
		for _, damaged := range [][]byte{flipped, snapshot[:i]} {
			if _, err := kafka.OpenTransactions(damaged); !errors.Is(err, kafka.ErrCorrupt) {
				t.Fatalf("damage at byte %d: %v", i, err)
			}
		}
	}
}

// The ranges cover the header of the offset's batch and of its neighbors, and little else.
func TestLookupRanges(t *testing.T) {
	for _, payload := range []int{100, 300_000} {
		t.Run(fmt.Sprint(payload), func(t *testing.T) {
			batches := 4_000_000 / (payload + 70)
			log, index, _ := segmenttest.Kafka(50, batches, 1, payload)
			s := segment.KafkaSegment{Log: bytes.NewReader(log), Size: int64(len(log)), Base: 50, Index: index}
			offsets := []uint64{50 + uint64(batches)/2, 50, 50 + uint64(batches) - 1}
			ranges, err := s.LookupRanges(offsets)
			if err != nil {
				t.Fatal(err)
			}
			var total, end int64
			for _, r := range ranges {
				if r.Offset < end || r.Offset+r.Length > s.Size {
					t.Errorf("ranges %v", ranges)
				}
				total, end = total+r.Length, r.Offset+r.Length
			}
			err = segment.Headers(s.Log, 0, s.Size, segment.Kafka, func(b segment.Batch) error {
				needed := slices.Contains(offsets, b.Base) || slices.Contains(offsets, b.Base-1)
				covers := func(r segment.Range) bool { return r.Offset <= b.Position && b.Position+61 <= r.Offset+r.Length }
				if needed && !slices.ContainsFunc(ranges, covers) {
					return fmt.Errorf("batch %d at %d is not covered", b.Base, b.Position)
				}
				return nil
			})
			if err != nil || total > 512<<10 {
				t.Errorf("%d bytes in %v: %v", total, ranges, err)
			}
		})
	}
}

func FuzzOpenTransactions(f *testing.F) {
	f.Add(sample(f, sampleBases(f)[1], ".snapshot")[6:])
	f.Fuzz(func(t *testing.T, body []byte) {
		sum := crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli))
		open, err := kafka.OpenTransactions(append(binary.BigEndian.AppendUint32([]byte{0, 1}, sum), body...))
		if err != nil && !errors.Is(err, kafka.ErrCorrupt) {
			t.Fatal(err)
		}
		for i := 1; i < len(open); i++ {
			if open[i].FirstOffset < open[i-1].FirstOffset {
				t.Fatal(open)
			}
		}
	})
}

func FuzzReplay(f *testing.F) {
	old, _, _ := segmenttest.KafkaOld(0, 5, 1, 10)
	f.Add(old)
	f.Add(sample(f, 0, ".log"))
	f.Fuzz(func(t *testing.T, log []byte) {
		got, err := kafka.Replay(bytes.NewReader(log), 0, nil)
		if err != nil && !errors.Is(err, kafka.ErrCorrupt) {
			t.Fatal(err)
		}
		if len(got.Offset)%8 != 0 || len(got.Time)%12 != 0 || len(got.Aborted) > 34*got.AbortMarkers {
			t.Fatal(got)
		}
	})
}
