//go:build system

package main

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// make makes directories and empty files; a name that ends in / is a directory.
func (w *world) make(names ...string) {
	w.t.Helper()
	for _, name := range names {
		path := filepath.Join(w.backingDir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			w.t.Fatal(err)
		}
		if name[len(name)-1] == '/' {
			if err := os.MkdirAll(path, 0o755); err != nil {
				w.t.Fatal(err)
			}
			continue
		}
		w.write(name, nil)
	}
}

// emptyWorld returns a world with an empty backing directory.
func emptyWorld(t *testing.T) *world {
	t.Helper()
	w := newWorld(t, 0)
	w.logs = nil
	entries, err := os.ReadDir(w.backingDir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if err := os.RemoveAll(filepath.Join(w.backingDir, e.Name())); err != nil {
			t.Fatal(err)
		}
	}
	return w
}

// TestMountInsideBackingDir covers another disk that is mounted inside the backing directory, which the
// mount would hide.
func TestMountInsideBackingDir(t *testing.T) {
	w := newWorld(t, 1)
	w.make("disk2/")
	disk := filepath.Join(w.backingDir, "disk2")
	if err := unix.Mount("none", disk, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	for _, layout := range []string{"auto", "generic"} {
		w.fails(1, []string{disk, "tmpfs", "`tierfs mount " + disk + "`"}, "mount", "--store", "fs:"+w.store, "--mount-layout", layout, w.backingDir)
	}
	disktest.Unmount(t, disk)
	w.wantUnchanged()
}
