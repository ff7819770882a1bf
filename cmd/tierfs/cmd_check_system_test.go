//go:build system

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestCheckAsJSON checks that --json prints the lines of the daemon's control socket.
func TestCheckAsJSON(t *testing.T) {
	w := emptyWorld(t)
	w.make("lost+found/")
	w.mount()
	w.make("data/meta.properties")
	r := w.run("check", "--json", w.backingDir)
	if r.code != 1 || !strings.HasPrefix(r.stdout, `{"finding":{"path":"`) || !strings.Contains(r.stdout, "}}\n"+`{"checked":{"partitions":0,`) {
		t.Errorf("got %+v", r)
	}
	w.stop()
}

// A check reports settings with which a mount would not own the volume, but not a directory store
// at another path.
func TestCheckOtherLocation(t *testing.T) {
	w := newWorld(t, 3)
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.stop()
	for flag, want := range map[string]string{"--store-prefix=other": w.store + "?prefix=tierfs", "--store-share-prefix=other": "tierfs/_shared"} {
		if r := w.run("check", "--store", "fs:"+w.store, flag, w.backingDir); r.code != 1 || !strings.Contains(r.stdout, want) {
			t.Errorf("%s: %+v", flag, r)
		}
	}
	moved := filepath.Join(t.TempDir(), "moved")
	must(t, os.Rename(w.store, moved))
	w.must("check", "--store", "fs:"+moved, w.backingDir)
}
