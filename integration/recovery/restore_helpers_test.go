//go:build ci || nightly

package recovery

import (
	"strings"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// restoreUploaded restores a broker that had no backup, and returns the output. The exit status may be 1
// for the records in the active segments. Whether the store shows them depends on the time of its last manifest.
func restoreUploaded(f *fixture.Node, args ...string) string {
	f.T.Helper()
	r, err := f.Daemon.Run(f.Ctx, args...)
	f.Must(err)
	output := r.Stdout + r.Stderr
	lacksRecords := r.Code == 1 && strings.Contains(r.Stderr, "lacks committed records")
	if r.Code != 0 && !lacksRecords {
		f.T.Fatalf("the restore exits with %d:\n%s", r.Code, output)
	}
	return output
}
