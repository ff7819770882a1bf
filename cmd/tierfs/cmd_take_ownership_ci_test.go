//go:build ci

package main

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestTakeOwnership replaces a disk and keeps the volume's name. The new mount reports the
// ownership conflict, and takes ownership while it serves.
func TestTakeOwnership(t *testing.T) {
	old := newWorld(t, 3)
	old.mount("--store-volume", "kafka-1")
	old.must("evict", "--all", old.backingDir)
	id := old.status().Volume
	old.stop()

	w := newWorld(t, 3)
	w.store = old.store
	w.mount("--store-volume", "kafka-1", "--admin-listen", "127.0.0.1:0")
	w.daemon.await(t, "not the volume's owner", 1)
	w.isReady(http.StatusServiceUnavailable, "does not own its volume")
	if r := w.run("status", "--check", w.backingDir); r.code != 1 || !strings.HasPrefix(r.stdout, "ERROR ") || !strings.Contains(r.stdout, "tierfs take-ownership") {
		t.Errorf("exit status %d: %s", r.code, r.stdout)
	}
	w.must("status", w.backingDir) // scripts use status to wait for the mount
	w.fails(1, []string{id, "last heartbeat"}, "take-ownership", "--volume", "kafka-1", w.backingDir)

	heartbeats, err := filepath.Glob(filepath.Join(w.store, "tierfs/kafka-1/.tierfs/alive-*"))
	if err != nil || len(heartbeats) != 1 {
		t.Fatalf("signs of life: %v, %v", heartbeats, err)
	}
	before := time.Now().Add(-time.Hour)
	if err := os.Chtimes(heartbeats[0], before, before); err != nil {
		t.Fatal(err)
	}
	w.fails(1, []string{"this mount is kafka-1"}, "take-ownership", "--volume", "kafka-2", w.backingDir)
	if w.status().Owner {
		t.Error("it is the owner by a wrong name")
	}
	cmd := exec.Command("/proc/self/exe", "take-ownership", w.backingDir)
	cmd.Env, cmd.Stdin = append(os.Environ(), asProgram+"=1"), strings.NewReader("kafka-1\n")
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), id) || !strings.Contains(string(out), "now owns volume kafka-1") {
		t.Fatalf("%v: %s", err, out)
	}
	w.isReady(http.StatusOK, "ready")
	w.must("evict", "--all", w.backingDir)
	if s := w.status(); !s.Owner || s.Segments["remote"] != 2 {
		t.Errorf("got %+v", s)
	}
	w.readBack()
	w.stop()
}

// The prompt and the result both say that taking ownership under another prefix is a fork.
func TestTakeOwnershipForks(t *testing.T) {
	w := newWorld(t, 3)
	w.mount("--store-volume", "kafka-1")
	w.must("evict", "--all", w.backingDir)
	w.stop()
	w.mount("--store-prefix", "other")
	w.daemon.await(t, "not the volume's owner", 1)
	if r := w.run("take-ownership", w.backingDir); r.code != 2 || !strings.Contains(r.stderr, "forks the volume") || !strings.Contains(r.stderr, forkWarning) {
		t.Errorf("got %+v", r)
	}
	if out := w.must("take-ownership", "--volume", "kafka-1", w.backingDir); !strings.Contains(out, "was forked") || !strings.Contains(out, forkWarning) {
		t.Errorf("got %s", out)
	}
	w.stop()
}
