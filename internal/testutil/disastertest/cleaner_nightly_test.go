//go:build nightly

package disastertest

import (
	"fmt"
	"testing"
	"testing/synctest"
)

// TestCompactedTransactions runs transactions and the log cleaner, and recovers the partition at many
// moments. The markers often have not reached the store. No key may lose a value that was committed
// before the recovered end, or get one that was never committed, unless a loss is reported.
func TestCompactedTransactions(t *testing.T) {
	ids := prepareSeeds(t)
	for i := range max(*seedCount/4, min(*seedCount, 20)) {
		seed := firstSeed(t) + i
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				ids.use(t, seed)
				w := newWorld(t, seed)
				defer w.end()
				newTable(w).run()
			})
		})
	}
}
