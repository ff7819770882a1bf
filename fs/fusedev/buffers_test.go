package fusedev

import (
	"log/slog"
	"testing"
)

// If many READs are waiting, or a few while memory is scarce, the next READ does not get the pages of a
// finished reply. Otherwise buffers are reused.
func TestLowMemoryBuffers(t *testing.T) {
	for _, c := range []struct {
		frugal  bool
		waiting int
		reused  bool
	}{{true, fewReplies, false}, {true, fewReplies - 1, true}, {false, manyReplies - 1, true}, {false, manyReplies, false}} {
		b := newBuffers(slog.New(slog.DiscardHandler))
		defer b.close()
		b.lowMemory = c.frugal
		for range c.waiting {
			defer b.put(b.get(MaxRequest))
		}
		done := b.get(MaxRequest)
		done[pageBytes] = 1
		b.put(done)
		next := b.get(MaxRequest)
		if reused := next[pageBytes] == 1; reused != c.reused {
			t.Errorf("%+v: reused: %v", c, reused)
		}
		b.put(next)
	}
}
