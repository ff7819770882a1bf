//go:build ci

package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// snapshot returns the modes, owners, sizes and inodes of the files in the unmounted backing
// directory.
func (w *world) snapshot() map[string]string {
	w.t.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(w.backingDir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		var st unix.Stat_t
		if err := unix.Stat(path, &st); err != nil {
			return err
		}
		info, err := os.Lstat(path)
		if err == nil {
			all[path] = fmt.Sprint(st.Dev, st.Ino, info.Mode(), info.ModTime())
			if !info.IsDir() {
				all[path] += fmt.Sprint(info.Size())
			}
		}
		return err
	})
	if err != nil {
		w.t.Fatal(err)
	}
	return all
}

// untouched checks that the backing directory still matches a snapshot.
func (w *world) untouched(before map[string]string) {
	w.t.Helper()
	w.untouchedBut(before, "")
}

// untouchedBut leaves a path out of the comparison.
func (w *world) untouchedBut(before map[string]string, but string) {
	w.t.Helper()
	after := w.snapshot()
	delete(before, but)
	delete(after, but)
	for path, was := range before {
		if now := after[path]; now != was {
			w.t.Errorf("%s was %s, and is %s", path, was, now)
		}
	}
	for path := range after {
		if _, ok := before[path]; !ok {
			w.t.Errorf("%s is new", path)
		}
	}
}

// TestLostState covers an operator who has removed .tierfs to start the broker without tierfs. No
// mount creates a new volume from the remaining files, and the advice in the error recovers
// everything.
func TestLostState(t *testing.T) {
	w := newWorld(t, 4)
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.must("unmount", w.backingDir)
	w.ended(0)
	volume, err := os.ReadFile(filepath.Join(w.backingDir, ".tierfs", "volume"))
	if err != nil {
		t.Fatal(err)
	}
	w.write(".tierfs/volume", nil)
	copied := w.copied()
	w.start()
	w.failsToStart(".tierfs/volume")
	if now := w.copied(); now != copied {
		t.Errorf("a start that failed has replaced the copy of the state, which was %s, by %s", copied, now)
	}
	w.write(".tierfs/volume", volume)
	if err := os.RemoveAll(filepath.Join(w.backingDir, ".tierfs")); err != nil {
		t.Fatal(err)
	}
	before := w.snapshot()
	words := []string{w.backingDir, ".tierfs is missing", "3 evicted segments", "orders-0/", "nothing was changed"}
	w.fails(1, append(words, "a saved copy exists"), "mount", "--store", "fs:"+w.store, w.backingDir)
	w.untouched(before)

	guards, err := filepath.Glob(filepath.Join(w.backingDir, "*RUN-tierfs-mount-FIRST*")) // remove the guard too
	if err != nil || len(guards) != 1 || os.RemoveAll(guards[0]) != nil {
		t.Fatal(guards, err)
	}
	before = w.snapshot()
	w.fails(1, append(words, "backup", "tierfs restore --from"), "mount", "--store", "fs:"+w.store, "--mount-layout", "generic", w.backingDir)
	w.untouched(before)

	w.must("restore", "--from", "fs:"+w.store, w.backingDir) // after a clean unmount the volume is not in use
	w.mount()
	w.readBack()
	if s := w.status(); s.Segments["remote"] != 3 || s.Quarantined != 0 {
		t.Errorf("got %+v", s)
	}
	w.must("evict", "--all", w.backingDir)
	w.stop()
}

// copied returns the path of the copy of .tierfs in the guard directory.
func (w *world) copied() string {
	w.t.Helper()
	found, err := filepath.Glob(filepath.Join(w.backingDir, "*RUN-tierfs-mount-FIRST*", "state", ".tierfs"))
	if err != nil || len(found) != 1 {
		w.t.Fatal(found, err)
	}
	b, err := os.ReadFile(found[0])
	if err != nil {
		w.t.Fatal(err)
	}
	return string(b)
}
