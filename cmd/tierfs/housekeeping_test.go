//go:build ci

package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// A mount compares its store with its markers automatically. Orphans are deleted, and missing
// objects appear in the status.
func TestHousekeeping(t *testing.T) {
	w := newWorld(t, 4)
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.stop()
	objects, err := filepath.Glob(w.store + "/tierfs/*/orders-0/*/*.log")
	if err != nil || len(objects) != 3 {
		t.Fatalf("%q, %v", objects, err)
	}
	orphan := objects[0][:strings.LastIndexByte(objects[0], '-')] + "-00000000000000aa.log"
	if err := errors.Join(os.WriteFile(orphan, []byte("late"), 0o644), os.Remove(objects[2])); err != nil {
		t.Fatal(err)
	}
	if err := os.Chtimes(orphan, time.Time{}, time.Now().Add(-48*time.Hour)); err != nil {
		t.Fatal(err)
	}
	w.mount("--housekeeping-interval", "1 s", "--housekeeping-idle-timeout", "0 s", "--retention-delete-grace", "0 s")
	w.daemon.await(t, "orphans=1", 1)
	wait.Eventually(t, "the deletion of the orphan", func() bool { return w.status().Tombstones == 0 })
	s := w.status()
	if _, err := os.Stat(orphan); err == nil || s.Missing != 1 || !strings.HasPrefix(s.MissingFirst, "orders-0/") {
		t.Errorf("the orphan: %v; missing %d, %s", err, s.Missing, s.MissingFirst)
	}
	if out := w.must("status", w.backingDir); !strings.Contains(out, "1 segment with no object in the store") {
		t.Error(out)
	}
	w.stop()
}
