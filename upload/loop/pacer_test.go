package loop

import (
	"testing"
	"testing/synctest"
	"time"
)

// After the scan of a large backlog, a loop delays events for longer, but only for seconds.
func TestPacerRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const every = 250 * time.Millisecond
		for scanned, want := range map[int]time.Duration{0: every, 1000: every, 100_000: 2500 * time.Millisecond, 10_000_000: maxScanDelay} {
			p := Pacer{Every: every}
			p.Handled(scanned)
			if events, until := p.Events(make(chan struct{})); events != nil || time.Until(until) != want {
				t.Errorf("after %d checks it waits for %v, want %v", scanned, time.Until(until), want)
			}
		}
	})
}
