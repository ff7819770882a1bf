//go:build system

package main

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// TestBackupAfterEviction checks that eviction preserves the size, inode number and times of a
// segment. Otherwise a backup program would see a change and read every evicted segment from the
// store.
func TestBackupAfterEviction(t *testing.T) {
	w := newWorld(t, 3)
	snapshot := func() map[string][4]int64 {
		t.Helper()
		seen := make(map[string][4]int64)
		for name := range w.logs {
			var st unix.Stat_t
			if err := unix.Stat(filepath.Join(w.backingDir, name), &st); err != nil {
				t.Fatal(err)
			}
			seen[name] = [4]int64{st.Size, int64(st.Ino), st.Mtim.Nano(), st.Ctim.Nano()}
		}
		return seen
	}
	w.mount()
	before := snapshot()
	w.must("evict", "--all", w.backingDir)
	for _, when := range []string{"after the eviction", "after another mount"} {
		for name, now := range snapshot() {
			if now != before[name] {
				t.Errorf("%s, %s: size, inode, mtime, ctime are %v, were %v", when, name, now, before[name])
			}
		}
		w.stop()
		if when == "after the eviction" {
			w.mount()
		}
	}
}
