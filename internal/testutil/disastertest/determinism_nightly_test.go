//go:build nightly

package disastertest

import (
	"fmt"
	"sync/atomic"
	"testing"
)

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
