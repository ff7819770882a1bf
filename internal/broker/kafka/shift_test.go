package kafka_test

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/iotest"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/testutil/shifttest"
)

// streamed returns the results of the reader and of the writer, with pieces of the given size.
func streamed(t *testing.T, s kafka.Shift, log []byte, piece int) (read, written []byte) {
	t.Helper()
	var parts []io.Reader
	var out bytes.Buffer
	w := s.Writer(&out)
	for p := range slices.Chunk(log, piece) {
		parts = append(parts, bytes.NewReader(p))
		if n, err := w.Write(p); n != len(p) || err != nil {
			t.Fatal(n, err)
		}
	}
	read, err := io.ReadAll(s.Reader(iotest.DataErrReader(io.MultiReader(parts...))))
	if err = errors.Join(err, w.Flush()); err != nil {
		t.Fatal(err)
	}
	return read, out.Bytes()
}

func TestShiftEqualsIndependentRewrite(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 1))
		log, _ := shifttest.Segment(r, 0, true, shifttest.Sizes(r, 1+r.IntN(20), 1<<r.IntN(19))...)
		s := []kafka.Shift{1, kafka.MaxShift, kafka.Shift(1 + r.IntN(32767))}[seed%3]
		want, inPlace := shifttest.Served(log, uint16(s)), slices.Clone(log)
		read, written := streamed(t, s, log, 1+r.IntN(1<<r.IntN(18)))
		if err := s.Batches(inPlace); err != nil || !bytes.Equal(inPlace, want) || !bytes.Equal(read, want) || !bytes.Equal(written, want) {
			t.Fatalf("seed %d: in place %t, read %t, written %t, %v", seed, bytes.Equal(inPlace, want), bytes.Equal(read, want), bytes.Equal(written, want), err)
		}
		next := []kafka.Shift{kafka.MaxShift - s + 1, kafka.NewShift()}[seed%2]
		if both := s.Then(next); both == 0 || !both.Valid() || !bytes.Equal(shifttest.Served(want, uint16(next)), shifttest.Served(log, uint16(both))) {
			t.Fatalf("seed %d: %d then %d is not %d", seed, s, next, both)
		}
	}
}

// The cache verifies served bytes, so the rewrite must not repair the CRC of a damaged batch.
func TestShiftKeepsDamageDetectable(t *testing.T) {
	log, _ := shifttest.Segment(rand.New(rand.NewPCG(1, 1)), 0, false, 10, 10, 10, 10)
	for bit := range 8 * len(log) {
		damaged := slices.Clone(log)
		damaged[bit/8] ^= 1 << (bit % 8)
		_, before := kafka.Replay(bytes.NewReader(damaged), 0, nil)
		_, after := kafka.Replay(kafka.Shift(0x4321).Reader(bytes.NewReader(damaged)), 0, nil)
		if (before == nil) != (after == nil) {
			t.Fatalf("bit %d: %v before the rewrite, %v after it", bit, before, after)
		}
	}
}

// A connection that breaks inside a header must not deliver that header unchanged.
func TestShiftReaderReportsErrors(t *testing.T) {
	log, _ := shifttest.Segment(rand.New(rand.NewPCG(1, 1)), 0, true, 10, 0, 10, 0, 10)
	for n := range log {
		got, err := io.ReadAll(kafka.Shift(9).Reader(io.MultiReader(bytes.NewReader(log[:n]), iotest.ErrReader(io.ErrUnexpectedEOF))))
		if err != io.ErrUnexpectedEOF || !bytes.HasPrefix(shifttest.Served(log, 9), got) {
			t.Fatalf("after %d bytes: %d bytes, %v", n, len(got), err)
		}
	}
}

func TestShiftTxnIndex(t *testing.T) {
	index := slices.Concat(shifttest.Aborted(5), shifttest.Aborted(0x7fff<<48))
	got, err := kafka.Shift(2).TxnIndex(index)
	if err != nil || !bytes.Equal(got, slices.Concat(shifttest.Aborted(2<<48+5), shifttest.Aborted(2<<48))) {
		t.Errorf("%x, %v", got, err)
	}
	if _, err := kafka.Shift(2).TxnIndex(index[1:]); !errors.Is(err, kafka.ErrCorrupt) {
		t.Errorf("a truncated index: %v", err)
	}
}

// Any bytes have one rewrite of the same length, however they are divided.
func FuzzShift(f *testing.F) {
	log, _ := shifttest.Segment(rand.New(rand.NewPCG(1, 1)), 0, true, 10, 0, 100, 0, 0, 0, 0, 0)
	f.Add(log, uint16(1), uint8(0))
	f.Add(log[:len(log)-20], uint16(0x7fff), uint8(60))
	f.Add(log[3:], uint16(0), uint8(200))
	f.Fuzz(func(t *testing.T, log []byte, shift uint16, piece uint8) {
		s, inPlace := kafka.Shift(shift)&kafka.MaxShift, slices.Clone(log)
		read, written := streamed(t, s, log, 1+int(piece))
		if len(read) != len(log) || !bytes.Equal(read, written) || (s.Batches(inPlace) == nil && !bytes.Equal(read, inPlace)) {
			t.Fatalf("read %x, written %x, in place %x", read, written, inPlace)
		}
		_, _ = s.TxnIndex(log)
	})
}
