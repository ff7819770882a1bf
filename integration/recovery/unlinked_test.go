//go:build ci

package recovery

import "testing"

// TestEvictRestoresUnlinkedSegments removes middle segments under a running broker without the backup.
func TestEvictRestoresUnlinkedSegments(t *testing.T) {
	t.Parallel()
	startUnlinkSite(t, false).repairBeforeRestart()
}
