package integration

import (
	"testing"

	"github.com/tierfs/tierfs/integration/internal/daemon"
)

// consistent fails a test for each finding of `tierfs check` that contains none of the announced
// texts. Every test ends with it.
func consistent(t *testing.T, d *daemon.Daemon, source string, announced []string) {
	t.Helper()
	if t.Failed() || t.Skipped() {
		return
	}
	d.SetBinary(binary)
	if err := d.Consistent(source, announced...); err != nil {
		t.Error(err)
	}
}
