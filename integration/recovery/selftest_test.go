//go:build nightly

package recovery

import (
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// TestRecoveryTestPasses runs the recovery test for each layout, also after a takeover.
func TestRecoveryTestPasses(t *testing.T) {
	t.Parallel()
	for _, layout := range []string{"kafka", "iggy", "generic"} {
		t.Run(layout, func(t *testing.T) {
			t.Parallel()
			e := fixture.EncodedOn(fixture.NamedPlain(t, fixture.FSStore(t), "v", "c", 1, ""), layout)
			e.Settings += "[housekeeping]\nmanifest_upload_interval = \"1 s\"\nrecovery_test_interval = \"1 s\"\n"
			e.Configure(fixture.Encoding{Identity: fixture.NewIdentity(t).File, Compress: true})
			e.Mount()
			passed := func() bool {
				result := e.Status().RecoveryTest
				if result.State == "failed" {
					t.Errorf("a false alarm: %s", result.Why)
				}
				return result.State != "not_checked"
			}
			e.TierOut()
			e.TierOut()
			e.Eventually("the test has a result", passed)
			e.Tierfs("upgrade", e.BackingDir)
			e.Eventually("the next daemon's test has a result", passed)
		})
	}
}
