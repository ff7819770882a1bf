package segment_test

import (
	"bytes"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// Batches of idempotent producers and from linked clusters, as Iggy's own encoder writes them, verify. No byte
// of their headers can change unnoticed.
func TestIggyFlags(t *testing.T) {
	for _, name := range []string{"producers", "linked"} {
		t.Run(name, func(t *testing.T) { testIggyFlags(t, load(t, "iggy/"+name+".log")) })
	}
}

func testIggyFlags(t *testing.T, log []byte) {
	verify := func(log []byte) (segment.Summary, error) {
		return segment.Walk(bytes.NewReader(log), int64(len(log)), 0, segment.Iggy, nil)
	}
	if sum, err := verify(log); err != nil || sum.Batches != 3 {
		t.Fatalf("%+v, %v", sum, err)
	}
	for at := range log {
		for _, bits := range []byte{1, 2, 4, 8, 0x80} {
			damaged := bytes.Clone(log)
			damaged[at] ^= bits
			if _, err := verify(damaged); err == nil {
				t.Errorf("byte %d changes by %#x unnoticed", at, bits)
			}
		}
	}
}

func TestIggySeal(t *testing.T) {
	log := load(t, "iggy/producers.log")
	second := log[len(log)/3 : 2*len(log)/3]
	sealed := bytes.Clone(second)
	segmenttest.IggySeal(sealed)
	if !bytes.Equal(sealed, second) {
		t.Error("IggySeal computes another checksum than Iggy")
	}
}
