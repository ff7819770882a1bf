//go:build ci

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestPathIsNotUTF8 checks that a directory whose name has arbitrary bytes can be mounted, found by
// the other commands, and taken over.
func TestPathIsNotUTF8(t *testing.T) {
	w := newWorld(t, 3)
	nonUTF8 := filepath.Join(filepath.Dir(w.backingDir), "m\xfcller data")
	must(t, os.Rename(w.backingDir, nonUTF8))
	w.backingDir = nonUTF8
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.must("upgrade", w.backingDir)
	w.must("reload", "--restart", w.backingDir)
	if out := w.must("status", w.backingDir); !strings.HasPrefix(out, "OK ") {
		t.Errorf("the status is\n%s", out)
	}
	w.readBack()
	w.must("unmount", w.backingDir)
	w.ended(0)
}
