//go:build ci

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// No directory name breaks a command, the page or the metrics. Only the generic layout takes any.
func TestAnyName(t *testing.T) {
	w := newWorld(t, 2)
	names := []string{"m\xfcller", "m\xffller", "a\tb\nc\x1b[2J", "(other)", `<b>"%s%zz&?#`}
	for _, name := range names {
		must(t, os.CopyFS(filepath.Join(w.backingDir, name), os.DirFS(filepath.Join(w.backingDir, "orders-0"))))
	}
	for _, name := range append(names, "orders-0") { // past the layout's quiet time
		must(t, os.Chtimes(filepath.Join(w.backingDir, name, "00000000000000000000.log"), segmenttest.Epoch, segmenttest.Epoch))
	}
	w.mount("--layout", "generic", "--admin-listen", "127.0.0.1:0")
	w.must("evict", "--all", w.backingDir)
	w.showEverything(names)
	if table := w.must("status", "--topics", w.backingDir); strings.ContainsAny(table, "\x1b\t") {
		t.Errorf("the status is\n%s", table)
	}
	w.stop()
}
