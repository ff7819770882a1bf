//go:build system

package main

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// TestFullCache checks that an unmount succeeds even if the cache cannot save anything.
func TestFullCache(t *testing.T) {
	w, cache := newWorld(t, 1), t.TempDir()
	if err := unix.Mount("tierfs-test", cache, "tmpfs", 0, "size=64k"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { disktest.Unmount(t, cache) })
	w.mount("--cache-path", filepath.Join(cache, "cache"))
	if err := os.WriteFile(filepath.Join(cache, "fill"), make([]byte, 1<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("its disk is not full: %v", err)
	}
	w.stop()
}

// TestSharedCache covers two mounts whose common settings file names the same cache directory.
func TestSharedCache(t *testing.T) {
	w, other := newWorld(t, 1), newWorld(t, 1)
	cache := t.TempDir()
	w.mount("--cache-path", cache)
	other.start("--cache-path", cache)
	other.failsToStart("cache.path")
	other.wantUnchanged()
	w.stop()
}
