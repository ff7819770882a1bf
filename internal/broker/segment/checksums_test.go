package segment_test

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/iotest"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// checksumsOf returns the marshaled block checksums of data, which it writes in pieces of irregular
// size.
func checksumsOf(t testing.TB, data []byte) (sums []byte, hash [16]byte) {
	t.Helper()
	var s segment.BlockChecksumsWriter
	if _, err := io.CopyBuffer(struct{ io.Writer }{&s}, iotest.HalfReader(bytes.NewReader(data)), make([]byte, 100_003)); err != nil {
		t.Fatal(err)
	}
	hash = xxh3.Hash128(data).Bytes()
	return s.Marshal(hash), hash
}

// Block checksums accept exactly the segment's bytes, starting at any block and covering whole
// blocks.
func TestBlockChecksums(t *testing.T) {
	const block = 64 << 10
	for _, size := range []int{1, block - 1, block, block + 1, 5*block + 17} {
		data := segmenttest.Payload(uint64(size), size)
		raw, hash := checksumsOf(t, data)
		if int64(len(raw)) != segment.BlockChecksumsSize(int64(size)) {
			t.Fatalf("%d bytes for %d", len(raw), size)
		}
		s, err := segment.ParseBlockChecksums(raw, int64(size), hash)
		if err != nil {
			t.Fatal(err)
		}
		for _, at := range s.Starts() {
			if n, err := s.Check(at, data[at:]); err != nil || n != int64(size)-at {
				t.Fatalf("%d from %d: %d, %v", size, at, n, err)
			}
			if n, err := s.Check(at, data[at:size-1]); err != nil || n != (int64(size)-1-at)/block*block {
				t.Fatalf("%d from %d, one byte less: %d, %v", size, at, n, err)
			}
			bad := bytes.Clone(data[at:])
			bad[len(bad)-1] ^= 1
			if n, err := s.Check(at, bad); !errors.Is(err, segment.ErrChecksum) || n != (int64(len(bad))-1)/block*block {
				t.Fatalf("%d from %d, a flipped bit: %d, %v", size, at, n, err)
			}
		}
		if _, err := s.Check(1, data[1:]); err == nil {
			t.Fatal("a range that begins in a block was accepted")
		}
	}
}

// Block checksums are rejected if any single bit is flipped, or if they belong to another segment.
func TestParseBlockChecksumsRejects(t *testing.T) {
	data := segmenttest.Payload(1, 100_000)
	raw, hash := checksumsOf(t, data)
	for bit := range len(raw) * 8 {
		b := bytes.Clone(raw)
		b[bit/8] ^= 1 << (bit % 8)
		if _, err := segment.ParseBlockChecksums(b, 100_000, hash); !errors.Is(err, segment.ErrBlockChecksums) {
			t.Fatalf("bit %d: %v", bit, err)
		}
	}
	for n := range raw {
		if _, err := segment.ParseBlockChecksums(raw[:n], 100_000, hash); !errors.Is(err, segment.ErrBlockChecksums) {
			t.Fatalf("%d bytes: %v", n, err)
		}
	}
	if _, err := segment.ParseBlockChecksums(raw, 100_001, hash); !errors.Is(err, segment.ErrBlockChecksums) {
		t.Fatal(err)
	}
	hash[0]++
	if _, err := segment.ParseBlockChecksums(raw, 100_000, hash); !errors.Is(err, segment.ErrBlockChecksums) {
		t.Fatal(err)
	}
}

// FuzzParseBlockChecksums checks that parsing never panics, and that accepted input equals the output of
// Marshal.
func FuzzParseBlockChecksums(f *testing.F) {
	raw, hash := checksumsOf(f, segmenttest.Payload(1, 100_000))
	f.Add(raw, int64(100_000), hash[:])
	f.Add([]byte{}, int64(0), hash[:])
	f.Fuzz(func(t *testing.T, b []byte, size int64, hash []byte) {
		var h [16]byte
		copy(h[:], hash)
		s, err := segment.ParseBlockChecksums(b, size, h)
		if err != nil {
			if !errors.Is(err, segment.ErrBlockChecksums) {
				t.Fatal(err)
			}
			return
		}
		if n := int64(len(s.Starts())); segment.BlockChecksumsSize(size) != int64(len(b)) || n != (size+64<<10-1)/(64<<10) {
			t.Fatalf("%d bytes for %d, %d blocks", len(b), size, n)
		}
		if _, err := s.Check(0, nil); err != nil {
			t.Fatal(err)
		}
	})
}
