package tier

import (
	"testing"

	"github.com/tierfs/tierfs/layout"
)

// Kafka makes its checkpoint files empty, and that of its cleaner stays so where nothing is compacted: evictions go on.
func TestEmptyCheckpointFile(t *testing.T) { bubble(t, testEmptyCheckpointFile) }

func testEmptyCheckpointFile(t *testing.T) {
	w := newWorld(t, 3)
	w.write("cleaner-offset-checkpoint", nil)
	w.remote(0)
	w.write("recovery-point-offset-checkpoint", nil) // says nothing, and so allows nothing
	w.do(w.upload("t-0", w.starts[1]))
	w.wantRefused(w.evict("t-0", w.starts[1]), layout.RecoveryPoint)
}
