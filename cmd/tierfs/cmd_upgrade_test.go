package main

import "testing"

// TestUpgradeAllArguments checks that --all is refused together with a mount point.
func TestUpgradeAllArguments(t *testing.T) {
	if _, err := runHere(t, nil, "upgrade", "--all", "/srv"); exitStatus(err) != 2 {
		t.Errorf("a mount point beside --all is accepted: %v", err)
	}
}
