//go:build ci

package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/recovery/restore"
)

// A lost object stops its partition with exit status 1, and the others are restored. The same command
// with --gaps then adds the partition.
func TestRestoreWithGap(t *testing.T) {
	w := newClusterWorld(t, 1, "quiet-0")
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.stop()
	lost, _ := filepath.Glob(filepath.Join(w.store, "*", "_shared", "*", "orders-0", "00000000000000000040-*", "*.log"))
	if len(lost) != 1 {
		t.Fatalf("the segment's objects are %q", lost)
	}
	dir := w.backingDir + "-restored"
	if err := os.Mkdir(dir, 0o755); err != nil || os.Remove(lost[0]) != nil {
		t.Fatal(err)
	}
	command := []string{"restore", "--from", "fs:" + w.store}
	w.fails(2, []string{"--gaps", "directory"}, append(command, "--gaps", "cut")...)

	first := w.run(append(command, "--json", dir)...)
	var result restore.Result
	if err := json.Unmarshal([]byte(first.stdout), &result); err != nil || first.code != 1 || !strings.Contains(first.stderr, "--gaps keep") {
		t.Fatalf("%+v, %v", first, err)
	}
	losses := catalog.Losses(result.Findings)
	if !slices.Equal(result.Stopped, []string{"orders-0"}) || result.Partitions != 1 || len(losses) != 1 || losses[0].From != 40 || losses[0].To != 79 {
		t.Errorf("%+v", result)
	}
	w.fails(1, []string{"can be mounted", "offsets 120 to"}, append(command, "--gaps", "keep", dir)...) // the active segment is lost
	for _, name := range []string{"quiet-0/00000000000000000040.remote", "orders-0/00000000000000000080.remote"} {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Error(err)
		}
	}
}
