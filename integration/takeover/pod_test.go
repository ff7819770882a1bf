//go:build nightly

package takeover

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/serial"
)

// TestPod runs the release container, the sidecar and a writer in the namespaces that a pod gives them.
// testdata/pod.sh has the scenarios.
func TestPod(t *testing.T) {
	t.Parallel()
	for _, scenario := range []string{"shutdown", "takeover", "timeout", "end"} {
		t.Run(scenario, func(t *testing.T) {
			t.Parallel()
			store := t.TempDir()
			p := fixture.NewPlain(t, rig.FS(store), "", "cold")

			const pod = `exec unshare --pid --net --fork --kill-child --mount-proc bash testdata/pod.sh "$@"`
			volume, work := filepath.Dir(p.BackingDir), t.TempDir()
			out, err := serial.Unshare(p.Ctx, "", "sh", "-c", pod, "sh", scenario, fixture.Binary, volume, store, work).CombinedOutput()
			if err != nil || !strings.HasSuffix(string(out), "passed\n") {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}
