package disastertest

import (
	"flag"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"
)

var repeatCount = flag.Uint64("repeats", 10, "the most seeds that are run twice and compared")

// TestSeedRepeats runs each seed twice, and compares the histories and all changes to the store.
func TestSeedRepeats(t *testing.T) {
	ids := prepareSeeds(t)
	for i := range min(*seedCount, *repeatCount) {
		seed := firstSeed(t) + i
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			configure := func(w *world) {
				w.backup = seed%2 == 1
				if seed%3 == 0 {
					w.useSettings(new([4]atomic.Int64))
				}
			}
			first := runSeed(t, ids, seed, configure).trace()
			second := runSeed(t, ids, seed, configure).trace()
			for i := range first {
				if first[i] != second[i] {
					t.Fatalf("the runs differ:\n%s\n%s", excerpt(first, i), excerpt(second, i))
				}
			}
		})
	}
}

// noteChange records a PUT or a DELETE.
func (c client) noteChange(operation, key string) {
	w := c.user.w
	w.mu.Lock()
	defer w.mu.Unlock()
	w.changes = append(w.changes, fmt.Sprintf("%12.6f %s: %s %s", time.Since(w.began).Seconds(), c.user.name, operation, key))
}

// trace returns the changes to the store, sorted by time, and then the history. The last line occurs
// only once, so no trace is a prefix of another one.
func (w *world) trace() (lines []string) {
	for _, line := range slices.Concat(w.changes, w.history, []string{"end"}) {
		lines = append(lines, withoutIDs(line))
	}
	slices.Sort(lines[:len(w.changes)])
	return lines
}

func excerpt(lines []string, at int) (text string) {
	for _, line := range lines[max(0, at-3):min(len(lines), at+4)] {
		text += line + "\n"
	}
	return text
}
