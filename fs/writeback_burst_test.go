package fs

import (
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestBurstsAreSpread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b bursts
		wantPauses := func(what string, files int, thread uint32, least, most time.Duration) {
			t.Helper()
			began := time.Now()
			for range files {
				b.wrote(1 << 20)
				b.pauseFlusher(thread)
			}
			if took := time.Since(began); took < least || took > most {
				t.Errorf("%s: paused for %v, want %v to %v", what, took, least, most)
			}
			time.Sleep(2 * largestBurst)
		}

		wantPauses("a few files", 2, 0, 0, 0)
		wantPauses("the broker's fsyncs", 100, uint32(os.Getpid()), 0, 0)
		wantPauses("heavy write-back", 100_000, 0, 0, 500*time.Millisecond)
		wantPauses("a burst", 100, 0, 250*time.Millisecond, 300*time.Millisecond)
	})
}
