//go:build ci

package main

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestCheckHandedBackDirectory checks that `tierfs check` finds the uploads of a directory that was handed back
// to its broker, and changes nothing.
func TestCheckHandedBackDirectory(t *testing.T) {
	w := newWorld(t, 3)
	w.mount()
	wait.Eventually(t, "two uploads", func() bool {
		w.must("evict", "--topic", "none*", w.backingDir)
		return w.status().Segments["uploaded"] >= 2
	})
	w.stop()
	before := w.snapshot()
	if out := w.must("check", "--deep", "--store", "fs:"+w.store, w.backingDir); !strings.Contains(out, "1 partition, 2 uploaded segments, 4 objects: 0 findings") {
		t.Errorf("got %s", out)
	}
	w.untouched(before)
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.readBack()
	w.stop()
}
