//go:build system

package gc_test

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
)

func TestRemovesClusterState(t *testing.T) {
	inWorld(t, func(w *world) {
		w.lost("a", 2)
		w.put(bucket.ClusterStateKey("p", "a"), "x")
		time.Sleep(time.Hour)
		w.remove("a", "t-0: offsets 0 to 79")
		w.same("keys", w.Keys(), none)
	})
}
