//go:build nightly

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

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
