package integration

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/tier/tiertest"
)

// TestFullDisk checks that a mount starts on a completely full disk, including root's reserved
// blocks, and frees space.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	p := newPlainIn(t, tiertest.SmallDisk(t, 5), rig.FS(t.TempDir()), "", "orders")
	p.mount()
	p.evict()
	p.roll("orders-0")
	p.stop()
	p.must(tiertest.Eat(p.path("fill")))
	if err := os.WriteFile(p.path("one"), make([]byte, 4096), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("the disk takes a file: %v", err)
	}

	p.mount()
	p.evict()
	if got := p.metric("tierfs_segments", "state", "remote"); got != segmentsOf {
		t.Errorf("%v segments were evicted of %d", got, segmentsOf)
	}
	for name := range p.logs {
		p.whole(name)
	}
	p.must(os.WriteFile(p.view("one"), make([]byte, 4096), 0o600))
	p.stop()
}
