//go:build nightly

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestRecoveryTest removes an evicted segment's object, which no consumer reads, and puts it back.
func TestRecoveryTest(t *testing.T) {
	for name, args := range map[string][]string{
		"encrypted": {"--store-compression", "zstd", "--encryption-identity-file", filepath.Join(t.TempDir(), "identity.key")},
		"generic":   {"--layout", "generic", "--mount-generic-quiet-time", "1s"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 3)
			if name == "encrypted" {
				w.must("keys", "new", args[3])
			}
			await := func(state string) {
				t.Helper()
				wait.Eventually(t, "the recovery test has "+state, func() bool { return w.status().RecoveryTest.State == state })
			}
			w.mount(append(args, "--housekeeping-recovery-test-interval", "1s", "--housekeeping-manifest-upload-interval", "1s")...)
			w.must("evict", "--all", w.backingDir)
			await("passed")
			w.wantOutput(0, "OK|passed at|for 1 partition", "status", w.backingDir)

			objects, err := filepath.Glob(filepath.Join(w.store, "tierfs", "*", "orders-0", "*", "*40-*.log"))
			if err != nil || len(objects) != 1 {
				t.Fatalf("found the objects %q: %v", objects, err)
			}
			aside := filepath.Join(filepath.Dir(w.store), "aside")
			must(t, os.Rename(objects[0], aside))
			await("failed")
			w.wantOutput(1, "ERROR|eviction is suspended|would not find the evicted offsets 40", "status", "--check", w.backingDir)

			must(t, os.Rename(aside, objects[0]))
			await("passed")
			if out := w.must("status", w.backingDir); !strings.HasPrefix(out, "OK") {
				t.Errorf("the error outlasts its cause:\n%s", out)
			}
			w.stop()
		})
	}
}
