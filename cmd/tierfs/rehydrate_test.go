package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestRehydrate takes a topic out of tiering on a real mount, over a remount, after which a broker could run on the directory.
func TestRehydrate(t *testing.T) {
	w := newWorld(t, 4)
	w.mount()
	w.must("evict", "--all", w.source)
	w.fails(1, []string{"no topic matches", "tierfs status --topics"}, "rehydrate", "--topic", "none", w.source)
	w.fails(2, []string{"--bandwidth", "unit"}, "rehydrate", "--bandwidth", "3 miles", w.source)
	if out := w.must("rehydrate", "--bandwidth", "100 MiB/s", w.source); !strings.Contains(out, "brought back 3 segments") {
		t.Errorf("got %s", out)
	}
	w.readBack()
	w.must("evict", "--all", w.source)
	out := w.must("rehydrate", "--off", "--topic", "ord*", w.source)
	if !strings.Contains(out, "brought back 3 segments") || !strings.Contains(out, "ended for 1 partitions; the objects of 3 segments") {
		t.Errorf("got %s", out)
	}
	if out := w.must("evict", "--all", w.source); !strings.Contains(out, "tiering was ended") {
		t.Errorf("got %s", out)
	}
	if s := w.status(); s.Segments["remote"]+s.Segments["uploaded"] != 0 || s.Tombstones != 3 {
		t.Errorf("got %+v", s)
	}
	w.readBack()
	w.must("unmount", w.source)
	w.daemon.await(t, "the source is a plain directory", 1)
	if _, err := os.Lstat(filepath.Join(w.source, ".tierfs")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf(".tierfs is there: %v", err)
	}
	err := filepath.WalkDir(w.store, func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() && e.Name() != ".tierfs-store" {
			t.Errorf("the store still has %s", path)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
	w.readBack()
	w.mount()
	if out := w.must("evict", "--all", w.source); !strings.Contains(out, "evicted 0 segments") || !strings.Contains(out, "tiering was ended") {
		t.Errorf("after a remount: got %s", out)
	}
	w.readBack()
	w.stop()
}

// A segment whose marker is damaged cannot come back, and the command says so. After a repair it can, and the directory becomes a plain one.
func TestRehydrateQuarantined(t *testing.T) {
	w := newWorld(t, 4)
	w.mount()
	w.must("evict", "--all", w.source)
	w.stop()
	w.write("orders-0/00000000000000000040.remote", []byte("junk"))
	w.mount()
	w.fails(1, []string{"1 segments did not come back", "tierfs check"}, "rehydrate", "--off", w.source)
	w.stop()
	w.must("check", "--repair", "--store", "fs:"+w.store, w.source)
	w.mount()
	w.must("rehydrate", "--off", w.source)
	w.must("unmount", w.source)
	w.daemon.await(t, "the source is a plain directory", 1)
	w.readBack()
}

// Where tiered storage is turned off for a topic, what is remote stays readable, and nothing is uploaded or evicted any more.
func TestTieredStorageOff(t *testing.T) {
	w := newWorld(t, 4)
	w.mount()
	w.must("evict", "--all", w.source)
	w.stop()
	w.mount("--retention-tiered-storage=false")
	w.readBack()
	if out := w.must("evict", "--all", w.source); !strings.Contains(out, "uploaded 0 segments, 0 B\nevicted 0 segments") || !strings.Contains(out, "tiered storage is off") {
		t.Errorf("got %s", out)
	}
	w.must("rehydrate", w.source)
	if s := w.status(); s.Segments["remote"] != 0 || s.Segments["uploaded"] != 3 || s.UploadLagBytes != 0 {
		t.Errorf("got %+v", s)
	}
	w.readBack()
	w.stop()
}
