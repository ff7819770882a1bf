package volume

import (
	"testing"
	"time"
)

// The backoff after a failed flush doubles from its minimum to its maximum.
func TestFlushBackoff(t *testing.T) {
	var p flushBackoff
	now := time.Now()
	var got []time.Duration
	for range 8 {
		if p.active(now) {
			t.Fatal("a pause that is over")
		}
		d := p.failed(now)
		got = append(got, d)
		if !p.active(now.Add(d-1)) || p.active(now.Add(d)) {
			t.Fatalf("it does not pause for %v", d)
		}
		now = now.Add(d)
	}
	if got[0] != flushBackoffMin || got[1] != 2*flushBackoffMin || got[7] != flushBackoffMax {
		t.Errorf("pauses %v", got)
	}
}
