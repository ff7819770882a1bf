package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/admin"
)

// TestPrintChecked checks that a frequent kind of finding is summarized in one line with its cause.
// Kinds that were printed in full, and findings of a daemon that reports no groups, get no summary.
func TestPrintChecked(t *testing.T) {
	r := admin.CheckResult{Partitions: 3, Records: 50, Objects: 100, Findings: 30, Groups: &[]admin.FindingGroup{
		{Kind: "hole", Findings: 2, Files: 2, Partitions: 1, Problem: "are holes", Cause: "why"},
		{Kind: "object-missing", Findings: 24, Files: 12, Partitions: 3, Problem: "have no objects", Cause: "is this the right bucket?"},
		{Kind: "gap", Findings: 4, Files: 1, Partitions: 1, Problem: "have gaps", Cause: "restore them"},
	}}
	const sum = "checked 3 partitions, 50 uploaded segments, 100 objects: 30 findings\n"
	group := "12 files in 3 directories have no objects: is this the right bucket? (--all lists them)\n" +
		"1 file has 4 findings of the kind \"gap\": restore them (--all lists them)\n"
	const hint = "some findings may be repairable without data loss: unmount, and run `tierfs check --repair`\n"
	for show, want := range map[checkOptions]string{{}: group + hint + sum, {repair: true}: group + sum, {all: true}: sum} {
		var out bytes.Buffer
		(&program{stdout: &out}).printChecked(r, show)
		if out.String() != want {
			t.Errorf("%+v: got %s", show, out.String())
		}
	}
}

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

// TestCheckRepair checks that --repair restores a lost registry entry and a lost marker, and that
// it is refused while the directory is mounted.
func TestCheckRepair(t *testing.T) {
	w := newWorld(t, 3)
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.fails(1, []string{"tierfs unmount"}, "check", "--repair", w.backingDir)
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
