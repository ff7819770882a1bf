package main

import (
	"strings"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/status"
)

// recoveryTest prints the result of the last recovery test.
func (t statusTable) recoveryTest(r *status.RecoveryTest) {
	switch {
	case r == nil:
	case r.State == "passed":
		t.row("recovery test", "passed at %s, for %s",
			human.Time(r.Time), human.Quantity(int64(r.Partitions), "partition"))
	default:
		t.row("recovery test", "%s: %s", strings.ReplaceAll(r.State, "_", " "), r.Why)
	}
}
