//go:build nightly

package accident

import "testing"

func TestEnumeration(t *testing.T) {
	_, others := slice(t)
	simulate(t, forAnyUser(others), *twice)
}

// TestPlanRepeats requires that a plan has the same steps and store requests, at the same times, in each run.
func TestPlanRepeats(t *testing.T) { simulate(t, forAnyUser(FixedPlans()), true) }
