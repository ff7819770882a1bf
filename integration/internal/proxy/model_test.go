package proxy

import (
	"slices"
	"testing"
	"time"
)

func TestRealisticLatencies(t *testing.T) {
	m, again := newModel(Realistic()), newModel(Realistic())
	drawn := make([]time.Duration, 20_000)
	for i := range drawn {
		drawn[i] = m.latency()
		if drawn[i] != again.latency() {
			t.Fatal("the same seed gives different latencies")
		}
	}
	slices.Sort(drawn)
	slow := len(drawn) - slices.Index(drawn, 600*time.Millisecond)
	if median := drawn[len(drawn)/2]; median.Round(time.Millisecond) != 30*time.Millisecond || slow < 160 || slow > 240 {
		t.Errorf("the median is %v, and %d of %d requests are slow", median, slow, len(drawn))
	}
}
