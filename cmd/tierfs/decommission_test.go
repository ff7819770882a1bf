//go:build ci

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// If the store refuses deletions at the last unmount, the log has the command that deletes the
// remaining objects, and that command finds them.
func TestDecommissionRefused(t *testing.T) {
	disk := disktest.Mount(t, disktest.Ext4, disktest.Smallest, "")
	w := newWorld(t, 2)
	w.store = filepath.Join(disk, "store")
	if err := os.Mkdir(w.store, 0o755); err != nil {
		t.Fatal(err)
	}
	w.mount("--store-volume", "kafka-1")
	w.must("evict", "--all", w.backingDir)
	w.must("rehydrate", "--off", w.backingDir)
	w.makeReadOnly(disk)
	w.stop()
	log, _ := w.daemon.log()
	_, command, ok := strings.Cut(log, `command="tierfs gc `)
	if !ok {
		t.Fatalf("the log does not name gc:\n%s", log)
	}
	command, _, _ = strings.Cut(command, `"`)
	disktest.Run(t, "mount", "-o", "remount,bind,rw", disk)
	w.fails(1, []string{"volume kafka-1", "objects", "again after 15 minutes"}, strings.Fields("gc "+strings.ReplaceAll(command, "'", ""))...)
	w.readBack()
}

// An orphan does not keep the backing directory from becoming a plain directory. The log names the
// orphan, and `tierfs gc` lists the volume.
func TestDecommissionWithOrphan(t *testing.T) {
	w := newWorld(t, 2)
	w.mount("--store-volume", "kafka-1")
	w.must("evict", "--all", w.backingDir)
	objects, err := filepath.Glob(filepath.Join(w.store, "*", "kafka-1", "orders-0", "*", "*.log"))
	if err != nil || len(objects) == 0 {
		t.Fatal(objects, err)
	}
	const orphan = "00000000000000000077-00000000000000aa.log"
	if err := os.Link(objects[0], filepath.Join(filepath.Dir(objects[0]), orphan)); err != nil {
		t.Fatal(err)
	}
	w.must("rehydrate", "--off", w.backingDir)
	w.stop()
	log, _ := w.daemon.log()
	for words, want := range map[string]bool{orphan: true, "tierfs gc": true, "the backing directory is a plain directory": true, "the volume was removed from the store": false} {
		if strings.Contains(log, words) != want {
			t.Errorf("%q is in the log: %v\n%s", words, !want, log)
		}
	}
	if out := w.must("gc", "--from", "fs:"+w.store); !strings.Contains(out, "kafka-1") {
		t.Errorf("gc lists %s", out)
	}
	w.readBack()
}
