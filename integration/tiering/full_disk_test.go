//go:build nightly

package tiering

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/tiertest"
)

// TestFullDisk checks that a mount starts on a completely full disk, including root's reserved
// blocks, and frees space.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	p := fixture.NewPlainIn(t, tiertest.SmallDisk(t, 5), rig.FS(t.TempDir()), "", "orders")
	p.Mount()
	p.Evict()
	p.Roll("orders-0")
	p.Stop()
	p.Must(tiertest.Fill(p.Path("fill")))
	if err := os.WriteFile(p.Path("one"), make([]byte, 4096), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("the disk takes a file: %v", err)
	}

	p.Mount()
	p.Evict()
	if got := p.Metric("tierfs_segments", "state", "remote"); got != fixture.SegmentsPerPartition {
		t.Errorf("%v segments were evicted of %d", got, fixture.SegmentsPerPartition)
	}
	for name := range p.Logs {
		p.VerifySegment(name)
	}
	p.Must(os.WriteFile(p.View("one"), make([]byte, 4096), 0o600))
	p.Stop()
}
