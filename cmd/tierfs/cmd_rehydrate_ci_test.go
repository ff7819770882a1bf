//go:build ci

package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestRehydrate turns tiering off for a topic on a real mount and remounts. Afterwards, a broker
// could run on the directory without tierfs.
func TestRehydrate(t *testing.T) {
	w := newWorld(t, 4)
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.fails(1, []string{"no topic matches", "tierfs status --topics"}, "rehydrate", "--topic", "none", w.backingDir)
	w.fails(2, []string{"requires MOUNTPOINT"}, "rehydrate", "--off")
	if r := w.run("rehydrate", "--topic", "none", "--bandwidth", "100", w.backingDir); !strings.Contains(r.stderr, "the limit is 100 B/s") {
		t.Errorf("got %q", r.stderr)
	}
	w.fails(2, []string{"--bandwidth", "unit"}, "rehydrate", "--bandwidth", "3 miles", w.backingDir)
	if out := w.must("rehydrate", "--bandwidth", "100 MiB/s", w.backingDir); !strings.Contains(out, "rehydrated 3 segments") {
		t.Errorf("got %s", out)
	}
	w.readBack()
	w.must("evict", "--all", w.backingDir)
	out := w.must("rehydrate", "--off", "--topic", "ord*", w.backingDir)
	if !strings.Contains(out, "rehydrated 3 segments") || !strings.Contains(out, "off for 1 partition; the objects of 3 segments") {
		t.Errorf("got %s", out)
	}
	if out := w.must("evict", "--all", w.backingDir); !strings.Contains(out, "(tiering off)") {
		t.Errorf("got %s", out)
	}
	if s := w.status(); s.Segments["remote"]+s.Segments["uploaded"] != 0 || s.Tombstones != 3 {
		t.Errorf("got %+v", s)
	}
	w.readBack()
	w.must("unmount", w.backingDir)
	w.daemon.await(t, "the backing directory is a plain directory", 1)
	if _, err := os.Lstat(filepath.Join(w.backingDir, ".tierfs")); !errors.Is(err, os.ErrNotExist) {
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
	if out := w.must("evict", "--all", w.backingDir); !strings.Contains(out, "evicted 0 segments") || !strings.Contains(out, "(tiering off)") {
		t.Errorf("after a remount: got %s", out)
	}
	w.readBack()
	w.stop()
}

// A segment with a damaged marker cannot be rehydrated, and the command reports that. After a
// repair, rehydration succeeds and the directory becomes a plain directory.
func TestRehydrateQuarantined(t *testing.T) {
	w := newWorld(t, 4)
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.stop()
	w.write("orders-0/00000000000000000040.remote", []byte("junk"))
	w.mount()
	w.fails(1, []string{"1 segment could not be rehydrated", "tierfs check --deep"}, "rehydrate", "--off", w.backingDir)
	w.stop()
	w.must("check", "--repair", "--store", "fs:"+w.store, w.backingDir)
	w.mount()
	w.must("rehydrate", "--off", w.backingDir)
	w.must("unmount", w.backingDir)
	w.daemon.await(t, "the backing directory is a plain directory", 1)
	w.readBack()
}

// If tiered storage is turned off for a topic, its remote segments stay readable, and no more
// segments are uploaded or evicted.
func TestTieredStorageOff(t *testing.T) {
	w := newWorld(t, 4)
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.stop()
	w.mount("--retention-tiered-storage=false")
	w.readBack()
	if out := w.must("evict", "--all", w.backingDir); !strings.Contains(out, "uploaded 0 segments, 0 B\nevicted 0 segments") || !strings.Contains(out, "tiered storage is off") {
		t.Errorf("got %s", out)
	}
	w.must("rehydrate", w.backingDir)
	if s := w.status(); s.Segments["remote"] != 0 || s.Segments["uploaded"] != 3 || s.UploadLagBytes != 0 {
		t.Errorf("got %+v", s)
	}
	w.readBack()
	w.stop()
}
