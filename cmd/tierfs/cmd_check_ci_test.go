//go:build ci

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestCheckRepair checks that --repair restores a lost registry entry and a lost marker, and that
// it asks for an unmount to do so.
func TestCheckRepair(t *testing.T) {
	w := newWorld(t, 3)
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.must("check", "--repair", w.backingDir)
	w.must("unmount", w.backingDir)
	w.ended(0)
	for _, pattern := range []string{".tierfs/partitions/*", "*/00000000000000000000.remote"} {
		found, err := filepath.Glob(filepath.Join(w.backingDir, pattern))
		if err != nil || len(found) != 1 {
			t.Fatalf("%s: %q, %v", pattern, found, err)
		}
		if err := os.WriteFile(found[0], []byte("{"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	w.mount()
	w.fails(1, []string{"tierfs unmount"}, "check", "--repair", w.backingDir)
	w.must("unmount", w.backingDir)
	w.ended(0)

	store := "--store=fs:" + w.store
	if r := w.run("check", store, w.backingDir); r.code != 1 || !strings.Contains(r.stdout, "tierfs check --repair") {
		t.Errorf("got %+v", r)
	}
	if out := w.must("check", "--repair", store, w.backingDir); strings.Count(out, ": repaired: ") != 2 || !strings.Contains(out, ": 0 findings") {
		t.Errorf("got %s", out)
	}
	w.mount()
	w.readBack()
	w.stop()
}
