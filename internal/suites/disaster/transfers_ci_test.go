//go:build ci

package disaster

import "testing"

// TestSuccessMeansAllAndWhole loses a cluster whose transactions span partitions, and whose backups may have stalled.
// An attach that would exit with 0 must have all transactions except for the announced loss, and each of them whole.
func TestSuccessMeansAllAndWhole(t *testing.T) { forSeeds(t, max(*seedCount/2, 1), runTransfersSeed) }
