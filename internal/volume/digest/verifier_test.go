package digest

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// verifierOf returns a Verifier of a written segment, whose file and index then suffer damage.
func verifierOf(t *testing.T, damage func(log, index []byte)) (v *Verifier, size int64) {
	log, index, _ := segmenttest.Kafka(baseOffset, 100, 5, 2000)
	size = int64(len(log))
	f := newFile(segment.Kafka)
	f.write(0, log)
	f.advance()
	result, ok := f.running.Finish(f, size, f.changes)
	if !ok {
		t.Fatal("the digest has no result")
	}

	damage(log, index)
	v = NewVerifier(bytes.NewReader(log), result, segment.Kafka, backing.NewIndexVerifier(index, size, segment.Kafka))
	t.Cleanup(v.Close)
	return v, size
}

func TestMismatchWithholdsTheEnd(t *testing.T) {
	for name, damage := range map[string]func(log, index []byte){
		"the first record": func(log, _ []byte) { log[100]++ },
		"the last byte":    func(log, _ []byte) { log[len(log)-1]++ },
		"a leader epoch, which no checksum covers": func(log, _ []byte) { log[15]++ },
		"the index": func(_, index []byte) { index[len(index)-1]++ },
	} {
		v, size := verifierOf(t, damage)
		for range 2 { // the second is the retry of a PUT
			n, err := io.Copy(io.Discard, io.NewSectionReader(v, 0, size))
			if n == size || !errors.Is(err, ErrMismatch) {
				t.Errorf("damage to %s: read %d of %d bytes: %v", name, n, size, err)
			}
		}
	}
}

func TestOnlyReadsInSequenceVerify(t *testing.T) {
	v, size := verifierOf(t, func(_, _ []byte) {})
	for _, step := range []struct{ from, end, verified int64 }{
		{size / 2, size, 0}, // a sample
		{0, size / 3, size / 3},
		{0, 100, size / 3},
		{0, size, size},
		{0, size, size},
	} {
		_, readErr := io.Copy(io.Discard, io.NewSectionReader(v, step.from, step.end-step.from))
		if verified, err := v.Verified(); verified != step.verified || err != nil || readErr != nil {
			t.Fatalf("%+v: %d bytes are verified: %v, %v", step, verified, err, readErr)
		}
	}
}

// A transport may still read after its upload was closed.
func TestClosedVerifierVerifiesNothing(t *testing.T) {
	for _, before := range []int64{0, 100} {
		v, size := verifierOf(t, func(_, _ []byte) {})
		if _, err := io.Copy(io.Discard, io.NewSectionReader(v, 0, before)); err != nil {
			t.Fatal(err)
		}
		v.Close()
		if _, err := io.Copy(io.Discard, io.NewSectionReader(v, 0, size)); !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("closed after %d bytes: %v", before, err)
		}
	}
}
