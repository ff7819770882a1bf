package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestRemovedCache checks that the cache recovers if its directory is removed and recreated while
// mounted, and that the log reports the directories that tierfs creates for the cache.
func TestRemovedCache(t *testing.T) {
	w := newWorld(t, 2)
	cache := filepath.Join(t.TempDir(), "missing", "cache")
	w.mount("--cache-path", cache)
	w.daemon.await(t, "if a disk belongs there", 1)
	w.must("evict", "--all", w.backingDir)
	w.readBack()
	// The cache is filled after the read returns. Removing the directory would fail if a chunk file
	// appeared in it meanwhile.
	wait.Eventually(t, "the segment to be cached", func() bool {
		return w.topic("orders").CachedBytes >= int64(len(w.logs["orders-0/00000000000000000000.log"]))
	})
	for i, again := range []bool{false, true} {
		if err := os.RemoveAll(cache); err != nil {
			t.Fatal(err)
		}
		if again {
			if err := os.Mkdir(cache, 0o700); err != nil {
				t.Fatal(err)
			}
		}
		w.daemon.await(t, "switched to a new cache directory", i+1)
		w.readBack()
	}
	if err := filepath.WalkDir(cache, func(path string, _ os.DirEntry, err error) error {
		if strings.HasSuffix(path, ".chunk") {
			return filepath.SkipAll
		}
		return err
	}); err != nil {
		t.Error(err)
	}
	w.stop()
}

// TestStopWaits checks that a stop signal takes effect as soon as the last process stops using the
// mount.
func TestStopWaits(t *testing.T) {
	w := newWorld(t, 1)
	w.mount()
	in, pid := startShellIn(t, w.backingDir)
	if err := w.daemon.cmd.Process.Signal(unix.SIGTERM); err != nil {
		t.Fatal(err)
	}
	w.daemon.await(t, "received a stop request, but not unmounted yet", 1)
	if text, _ := w.daemon.log(); !strings.Contains(text, fmt.Sprintf("process %d (sh)", pid)) {
		t.Errorf("the log does not name process %d:\n%s", pid, text)
	}
	w.readBack()
	if err := in.Close(); err != nil {
		t.Error(err)
	}
	w.ended(0)
}

// startShellIn starts a shell in a directory. The shell exits when the returned pipe is closed.
func startShellIn(t *testing.T, dir string) (io.Closer, int) {
	t.Helper()
	cmd := exec.Command("/bin/sh", "-c", "read x; :")
	cmd.Dir = dir
	in, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = in.Close() // it may be closed already
		if err := cmd.Wait(); err != nil {
			t.Error(err)
		}
	})
	return in, cmd.Process.Pid
}
