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
	odd := filepath.Join(filepath.Dir(w.source), "m\xfcller data")
	must(t, os.Rename(w.source, odd))
	w.source = odd
	w.mount()
	w.must("evict", "--all", w.source)
	w.must("upgrade", w.source)
	if out := w.must("status", w.source); !strings.HasPrefix(out, "OK ") {
		t.Errorf("the status is\n%s", out)
	}
	w.readBack()
	w.must("unmount", w.source)
	w.ended(0)
}
