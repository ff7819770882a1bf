//go:build nightly

package main

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/metrics/status"
)

// A restart without the line backup.enabled keeps the backup of a compacted topic, and the status says
// so. An explicit false then deletes the tails.
func TestRestartWithoutBackupLine(t *testing.T) {
	w := newWorld(t, 1)
	log := w.logs["orders-0/00000000000000000000.log"]
	w.write("meta.properties", []byte("node.id=1\ncluster.id=c\n"))
	w.write("orders-0/partition.metadata", []byte("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ"))
	w.write("replication-offset-checkpoint", []byte("0\n1\norders 0 40\n"))
	w.write("cleaner-offset-checkpoint", []byte("0\n1\norders 0 0\n"))

	settings := filepath.Join(t.TempDir(), "tierfs.toml")
	configure := func(line string) {
		must(t, os.WriteFile(settings, []byte("[backup]\ninterval = \"2 s\"\n"+line), 0o600))
	}
	warns := func() bool {
		return slices.ContainsFunc(w.status().Alerts, func(a status.Alert) bool { return strings.Contains(a.Message, "lack backup.enabled") })
	}

	configure("enabled = true\n")
	w.mount("--config", settings)
	wait.Eventually(t, "the tail is stored", func() bool { return bytes.Equal(w.storedTail(), log) })

	configure("")
	w.must("reload", "--restart", w.backingDir)
	restarted := time.Now()
	wait.Eventually(t, "the rounds of a handover are over", func() bool {
		b := w.status().Backup
		return b == nil || b.LastRound.Sub(restarted) > 7*2*time.Second
	})
	if !bytes.Equal(w.storedTail(), log) {
		t.Fatal("the tail was deleted")
	}
	until := w.status().Backup.KeptUntil
	text := w.must("status", w.backingDir)
	if until.Sub(restarted).Round(time.Hour) != 7*24*time.Hour || !strings.Contains(text, "its tails are kept until") || !warns() {
		t.Errorf("the tails are kept until %v, and the status is\n%s", until, text)
	}

	w.stop()
	w.write("orders-0/00000000000000000040.log", nil)
	w.mount("--config", settings)
	wait.Eventually(t, "the grace period continues", func() bool { return w.status().Backup.KeptUntil.Equal(until) })
	wait.Eventually(t, "the compacted topic is still uploaded", func() bool { return w.status().Segments["uploaded"] == 1 })

	configure("enabled = false\n")
	w.must("reload", "--restart", w.backingDir)
	wait.Eventually(t, "the tails are deleted", func() bool { return w.status().Backup == nil })
	if left, _ := filepath.Glob(filepath.Join(w.store, "*", "*", ".tierfs", "pack-*")); len(left) > 0 || warns() {
		t.Errorf("the store has %v, and the alerts are %v", left, w.status().Alerts)
	}
	w.stop()
}
