//go:build nightly

package disaster

import (
	"sync/atomic"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/bubble"
)

// TestSeedRepeats runs each seed twice, and compares the scenarios and all changes to the store.
func TestSeedRepeats(t *testing.T) {
	disasters := func(w *world) {
		w.backup = w.seed%2 == 1
		if w.seed%3 == 0 {
			w.useSettings(new([4]atomic.Int64))
		}
	}
	for _, tc := range []struct {
		name string
		run  runner
	}{
		{"disasters", configured(disasters)},
		{"long names", configured(useLongNames)},
		{"reordered", configured(new(reorderCounts).configure)},
		{"history", configured(useHistory)},
		{"compacted history", runCompactedSeed},
		{"compacted transactions", runTransactionsSeed},
	} {
		t.Run(tc.name, func(t *testing.T) { forSeeds(t, min(*seedCount, *repeatCount), tc.run.twice) })
	}
}

// twice runs a seed twice, and fails if the traces differ.
func (run runner) twice(t *testing.T, ids *bubble.IDs, seed uint64) *world {
	first := run(t, ids, seed).trace()
	w := run(t, ids, seed)
	second := w.trace()
	for i := range first {
		if first[i] != second[i] {
			t.Fatalf("the runs differ:\n%s\n%s", excerpt(first, i), excerpt(second, i))
		}
	}
	return w
}
