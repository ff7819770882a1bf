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
	const hint = "some findings may be repairable without data loss: unmount, and run `tierfs check --repair --from STORE DIR`\n"
	for show, want := range map[checkOptions]string{{}: group + hint + sum, {repair: true}: group + sum, {all: true}: sum} {
		var out bytes.Buffer
		printChecked(&out, r, show)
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
