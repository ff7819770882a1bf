//go:build ci

package chunkcache

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/tierfs/tierfs/internal/testutil/rapidtest"
)

// TestModel compares random interleavings of reads, trims, restarts, failures and corruption with
// plain byte slices. It runs 40 of them by default.
func TestModel(t *testing.T) {
	rapidtest.Checks(t, "40")
	rapid.Check(t, func(t *rapid.T) { rapid.SyncTest(t, runModel) })
}
