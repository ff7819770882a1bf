//go:build !race && ci

package main

import (
	"testing"

	"github.com/tierfs/tierfs/metrics/status"
)

// The warning about a lowered limit ends when the limit is raised again, and after a takeover.
func TestMemoryLimitWarningEnds(t *testing.T) {
	w := newWorld(t, 1)
	group := newMemoryGroup(t, 1<<30)
	group.mount(w)
	for i, step := range []struct {
		limit int
		needs string
	}{{200 << 20, status.NeedsTakeover}, {600 << 20, ""}, {300 << 20, status.NeedsTakeover}} {
		group.set(group.limit, step.limit)
		w.daemon.await(t, "the memory limit has changed", i+1)
		if h := w.status().Host; h.MemoryLimit != int64(step.limit) || h.MemoryNeeds != step.needs {
			t.Errorf("with a limit of %d: %+v", step.limit, h)
		}
	}
	w.must("upgrade", w.backingDir)
	if h := w.status().Host; h.MemoryNeeds != "" {
		t.Errorf("after a takeover: %+v", h)
	}
	w.stop()
}
