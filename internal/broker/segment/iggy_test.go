package segment_test

import (
	"bytes"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// Batches of idempotent producers, as Iggy's own encoder writes them, verify. No byte of their
// headers can change unnoticed.
func TestIggyProducers(t *testing.T) {
	log := load(t, "iggy/producers.log")
	verify := func(log []byte) (segment.Summary, error) {
		return segment.Walk(bytes.NewReader(log), int64(len(log)), 0, segment.Iggy, nil)
	}
	if sum, err := verify(log); err != nil || sum.Batches != 3 || sum.End != 2 {
		t.Fatalf("%+v, %v", sum, err)
	}
	for at := range log {
		for _, bits := range []byte{1, 2, 0x80} {
			damaged := bytes.Clone(log)
			damaged[at] ^= bits
			if _, err := verify(damaged); err == nil {
				t.Errorf("byte %d changes by %#x unnoticed", at, bits)
			}
		}
	}
	second := log[len(log)/3 : 2*len(log)/3]
	sealed := bytes.Clone(second)
	segmenttest.IggySeal(sealed)
	if !bytes.Equal(sealed, second) {
		t.Error("IggySeal computes another checksum than Iggy")
	}
}
