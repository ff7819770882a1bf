//go:build system

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A mounted volume is refused. After a clean unmount it can be removed at once, with its name typed.
func TestGCAfterUnmount(t *testing.T) {
	w := newWorld(t, 2)
	w.mount("--store-volume", "kafka-1")
	w.must("evict", "--all", w.backingDir)
	args := []string{"gc", "--from", "fs:" + w.store, "--yes", "kafka-1"}
	w.fails(1, []string{"in use"}, append(args, "--volume-is-gone", "kafka-1")...)
	w.stop()
	readme := filepath.Join(w.store, "tierfs", "kafka-1", "README")
	if err := os.WriteFile(readme, []byte("ours"), 0o644); err != nil {
		t.Fatal(err)
	}
	if out := w.must(args[:3]...); !strings.Contains(out, "unmounted") {
		t.Errorf("gc lists %s", out)
	}
	if out, err := runHere(t, nil, args...); exitStatus(err) != 2 {
		t.Errorf("without the name: %v, %s", err, out)
	}
	out := w.must(append(args, "--volume-is-gone", "kafka-1")...)
	for _, words := range []string{"orders-0: offsets 0 to ", "kafka-1/README", "is deleted"} {
		if !strings.Contains(out, words) {
			t.Errorf("%q is not in %s", words, out)
		}
	}
	if _, err := os.Stat(readme); err != nil || hasVolume(t, "fs:"+w.store, "kafka-1") {
		t.Errorf("the README is deleted, or the volume is not: %v", err)
	}
}
