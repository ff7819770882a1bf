//go:build nightly

package disaster

import (
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/bubble"
)

// TestCompactedTransactions runs transactions and the log cleaner, and recovers the partition at many
// moments. The markers often have not reached the store. No key may lose a value that was committed
// before the recovered end, or get one that was never committed, unless a loss is reported.
func TestCompactedTransactions(t *testing.T) {
	forSeeds(t, max(*seedCount/4, min(*seedCount, 20)), runTransactionsSeed)
}

func runTransactionsSeed(t *testing.T, ids *bubble.IDs, seed uint64) *world {
	return runWorld(t, ids, seed, func(w *world) { newTable(w).run() })
}
