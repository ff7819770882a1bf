package volume

import (
	"testing"
	"time"
)

// The free space lasts for moveHeadroomTime, whatever the size of the disk and the speed of the
// copy, and no write waits longer than maxMoveDelay.
func TestPaceOfMoves(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	for _, c := range []struct {
		local, free int64
		want        time.Duration
	}{
		{0, 100 * mib, 0},
		{100*mib - 1, 100 * mib, 0},
		{600 * mib, 600 * mib, 200 * time.Millisecond},
		{2000 * gib, 120 * gib, time.Millisecond},
		{100 * mib, 10 * mib, maxMoveDelay},
		{100 * mib, 0, maxMoveDelay},
		{100 * mib, -mib, maxMoveDelay},
	} {
		if got := moveWriteInterval(c.local, c.free); got.Round(time.Millisecond) != c.want {
			t.Errorf("%d local and %d free: %v, want %v", c.local, c.free, got, c.want)
		}
	}

	// Two copies at once wait for each other, but not for longer than maxMoveDelay.
	m, now := moveThrottle{}, time.Now()
	for _, want := range []time.Duration{200, 400, 600} {
		if got := m.delay(now, 600*mib, 600*mib); got != want*time.Millisecond {
			t.Errorf("a write waits %v, want %v", got, want*time.Millisecond)
		}
	}
	m.delay(now, mib, 0)
	if got := m.delay(now, mib, 0); got != maxMoveDelay {
		t.Errorf("a write waits %v, want %v", got, maxMoveDelay)
	}
}
