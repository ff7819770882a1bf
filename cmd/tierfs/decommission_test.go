//go:build ci

package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// If the store refuses deletions at the last unmount, the error has the command that deletes the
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
	r := w.run("unmount", w.backingDir)
	_, command, ok := strings.Cut(r.stderr, "`tierfs gc ")
	if !ok || r.code != 1 {
		t.Fatalf("the unmount does not name gc: %+v", r)
	}
	command, _, _ = strings.Cut(command, "`")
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

// An unmount that leaves objects or a locked directory exits with 1, and the steps that it names succeed.
func TestLeavingFailsWithTheWayOut(t *testing.T) {
	off := func(w *world) { w.must("rehydrate", "--off", w.backingDir) }
	for name, c := range map[string]struct {
		prepare func(*world)
		want    []string
	}{
		"paused": {func(w *world) {
			off(w)
			w.must("pause", w.backingDir)
		}, []string{"the broker can run without tierfs", "paused"}},
		"object unavailable": {func(w *world) {
			objects, err := filepath.Glob(filepath.Join(w.store, "*", "*", "orders-0", "*", "*.log"))
			must(w.t, err)
			must(w.t, os.Rename(objects[0], objects[0]+".away"))
			w.fails(1, []string{"could not be rehydrated"}, "rehydrate", "--off", w.backingDir)
			must(w.t, os.Rename(objects[0]+".away", objects[0]))
		}, []string{"stays locked", "tierfs rehydrate --off"}},
		"dead mount": {func(w *world) {
			off(w)
			w.daemon.kill()
		}, []string{"stays locked", "mount and unmount again"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 2)
			w.mount()
			w.must("evict", "--all", w.backingDir)
			c.prepare(w)
			r := w.run("unmount", w.backingDir)
			for _, text := range c.want {
				if r.code != 1 || !strings.Contains(r.stderr, text) {
					t.Errorf("want exit status 1 and %q: %+v", text, r)
				}
			}

			w.mount()
			off(w)
			w.must("unmount", w.backingDir)
			w.readBack()
			must(t, filepath.WalkDir(w.store, func(path string, e fs.DirEntry, err error) error {
				if err == nil && !e.IsDir() && e.Name() != ".tierfs-store" { // which identifies a directory store
					t.Errorf("%s remains", path)
				}
				return err
			}))
		})
	}
}
