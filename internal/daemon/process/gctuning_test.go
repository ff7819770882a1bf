package process

import (
	"context"
	"runtime/debug"
	"testing"
	"time"
)

// A small heap is not collected after each MiB, and a large one has no more garbage than gcPercent
// says.
func TestCollectorPercent(t *testing.T) {
	for inUse, want := range map[uint64]uint64{0: 1600, 4 << 20: 400, 16 << 20: 100, 64 << 20: gcPercent, 1 << 30: gcPercent} {
		if got := collectorPercent(inUse); got != want {
			t.Errorf("%d bytes in use: %d %%, want %d", inUse, got, want)
		}
	}
}

// The percentage follows the heap, but not if the operator has set GOGC.
func TestTuneCollector(t *testing.T) {
	before := debug.SetGCPercent(7)
	defer debug.SetGCPercent(before)
	scarce := false
	tuned := func() int {
		ctx, cancel := context.WithCancel(t.Context())
		tick, ended := make(chan time.Time), make(chan struct{})
		go func() {
			defer close(ended)
			TuneCollector(ctx, tick, func() bool { return scarce })
		}()
		for range 2 { // the second send proves that the first tick was handled
			select {
			case tick <- time.Time{}:
			case <-ended:
			}
		}
		cancel()
		<-ended
		return debug.SetGCPercent(7)
	}
	t.Setenv("GOGC", "7")
	if got := tuned(); got != 7 {
		t.Errorf("%d %% although GOGC is set", got)
	}
	t.Setenv("GOGC", "")
	if got := tuned(); got < gcPercent {
		t.Errorf("%d %%, want %d or more", got, gcPercent)
	}
	scarce = true
	if got := tuned(); got != gcPercent {
		t.Errorf("%d %% with scarce memory, want %d", got, gcPercent)
	}
}
