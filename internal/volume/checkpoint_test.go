package volume

import (
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
)

// Kafka creates its checkpoint files empty, and the cleaner's stays empty if no topic is compacted.
// That must not stop evictions.
func TestEmptyCheckpointFile(t *testing.T) { bubble(t, testEmptyCheckpointFile) }

func testEmptyCheckpointFile(t *testing.T) {
	w := newWorld(t, 3)
	w.write("cleaner-offset-checkpoint", nil)
	w.remote(0)
	w.write("recovery-point-offset-checkpoint", nil) // an empty checkpoint allows no eviction
	w.do(w.upload("t-0", w.starts[1]))
	w.wantRefused(w.evict("t-0", w.starts[1]), layout.RecoveryPoint)
}
