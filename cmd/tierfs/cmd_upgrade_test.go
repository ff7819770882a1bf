package main

import "testing"

// TestUpgradeAllArguments guards that nobody upgrades every mount who names one.
func TestUpgradeAllArguments(t *testing.T) {
	if _, err := runHere(t, nil, "upgrade", "--all", "/srv"); exitStatus(err) != 2 {
		t.Errorf("a mount point beside --all is accepted: %v", err)
	}
}
