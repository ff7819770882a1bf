package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/disktest"
)

// If the store refuses deletions at the last unmount, the log has the command that deletes the rest, and that command finds it.
func TestWithdrawRefused(t *testing.T) {
	disk := disktest.Mount(t, disktest.Ext4, disktest.Smallest, "")
	w := newWorld(t, 2)
	w.store = filepath.Join(disk, "store")
	if err := os.Mkdir(w.store, 0o755); err != nil {
		t.Fatal(err)
	}
	w.mount("--store-volume", "kafka-1")
	w.must("evict", "--all", w.source)
	w.must("rehydrate", "--off", w.source)
	disktest.Run(t, "mount", "-o", "remount,ro", disk)
	w.stop()
	log, _ := w.daemon.log()
	_, command, ok := strings.Cut(log, `command="tierfs gc `)
	if !ok {
		t.Fatalf("the log does not name gc:\n%s", log)
	}
	command, _, _ = strings.Cut(command, `"`)
	disktest.Run(t, "mount", "-o", "remount,rw", disk)
	w.fails(1, []string{"volume kafka-1", "objects", "again after 15 minutes"}, strings.Fields("gc "+strings.Replace(command, "STORE", "fs:"+w.store, 1))...)
	w.readBack()
}
