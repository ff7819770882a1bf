//go:build system

package volume

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/testutil/tiertest"
)

// TestStartFileOnAFullDisk checks that a lack of space for the start file does not block an
// eviction. The file is written after the eviction has freed space.
func TestStartFileOnAFullDisk(t *testing.T) {
	w := &fullWorld{world: newRealTimeWorld(t, 3, needsUnmount)}
	w.close()
	small := tiertest.SmallDisk(t, 5)
	w.do(os.RemoveAll(filepath.Join(w.path, backing.StateDir)))
	w.do(os.CopyFS(small, os.DirFS(w.path)))
	w.path = small
	w.open()
	t.Cleanup(w.close) // before the disk is unmounted
	uploadedInTransaction(w.world)
	w.fillDisk()
	tries := 0
	w.step = func(step string) {
		switch step {
		case "evict:start":
			tries++
		case "reserve:give:done":
			if tries == 1 {
				w.fillDisk() // another process takes the free space first
			}
		}
	}
	w.do(w.evict("t-0", 0))
	if got := w.startFiles(); tries != 2 || len(got) != 1 {
		t.Errorf("after %d tries: %v", tries, got)
	}
}
