package main

import (
	"testing"

	"github.com/tierfs/tierfs/admin"
)

// TestDescribeUnstored: the broker's cure is named where it would help.
func TestDescribeUnstored(t *testing.T) {
	const day = 24 * 60 * 60
	for want, s := range map[string]admin.Status{
		"including active segments, the oldest data is 1h0m0s old, in quiet-0":  {UnstoredOldestSeconds: day / 24, UnstoredOldest: "quiet-0", UnstoredOldestActive: true, UnstoredOldestCure: "segment.ms"},
		"including active segments, the oldest data is 48h0m0s old, in quiet-0": {UnstoredOldestSeconds: 2 * day, UnstoredOldest: "quiet-0"},
		"including active segments, the oldest data is 72h0m0s old, in quiet-0; lower the topic's segment.ms to roll its active segment sooner": {
			UnstoredOldestSeconds: 3 * day, UnstoredOldest: "quiet-0", UnstoredOldestActive: true, UnstoredOldestCure: "segment.ms",
		},
	} {
		if got := unstored(&s); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
