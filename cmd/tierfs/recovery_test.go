//go:build ci

package main

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// A mount that has not tested anything does not claim so.
func TestRecoveryNotChecked(t *testing.T) {
	w := newWorld(t, 1)
	w.mount("--housekeeping-recovery-test-interval", "1s")
	wait.Eventually(t, "a test has ended", func() bool { return strings.Contains(w.status().RecoveryTest.Why, "list no segment yet") })
	w.wantOutput(0, "OK|not checked: the manifests", "status", w.backingDir)
	w.stop()
}
