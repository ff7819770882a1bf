package segread

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestCacheDirectories(t *testing.T) {
	parent := t.TempDir()
	for _, name := range []string{cachePrefix + "killed/chunks", "other"} {
		must(t, os.MkdirAll(filepath.Join(parent, name), 0o700))
	}
	for range 2 {
		dir, err := makeCacheDir(parent)
		must(t, err)
		defer dir.Close()
	}
	left, err := filepath.Glob(filepath.Join(parent, "*"))
	must(t, err)
	if len(left) != 3 || slices.Contains(left, filepath.Join(parent, cachePrefix+"killed")) {
		t.Errorf("got %v, want the directories of both running processes, and the other one", left)
	}
}

func TestChunksOfADeletedObjectAreErased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parent := t.TempDir()
		store := sim.New(sim.Options{})
		chunks, remove, err := OpenCache(parent, chunkcache.Options{Store: store, Size: 1 << 30})
		must(t, err)
		defer remove()

		for key, cacheKey := range map[string]string{"kept.log": "kept.log#shift-2", "erased.log": "erased.log"} {
			content := []byte("records of " + key)
			must(t, storetest.ErrOf(store.Put(t.Context(), key, objstore.BytesBody(content), objstore.PutOptions{})))
			get := func(ctx context.Context, via objstore.Store, off, n int64) (io.ReadCloser, error) {
				return via.GetRange(ctx, key, off, n)
			}
			must(t, chunks.ReadAt(t.Context(), chunkcache.Object{Key: cacheKey, Size: int64(len(content)), Get: get}, content, 0))
		}
		time.Sleep(time.Hour)
		if !onDisk(t, parent, "records of erased.log") {
			t.Fatal("the cache lacks the chunk")
		}

		must(t, store.Delete(t.Context(), "erased.log"))
		time.Sleep(erasureInterval + time.Minute)
		if onDisk(t, parent, "records of erased.log") || !onDisk(t, parent, "records of kept.log") {
			t.Error("the cache must have the chunks of the remaining object, and no others")
		}
	})
}

// onDisk reports whether a file below a directory contains a text.
func onDisk(t *testing.T, dir, text string) (found bool) {
	must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		content, _ := os.ReadFile(path) // a directory has none
		found = found || bytes.Contains(content, []byte(text))
		return err
	}))
	return found
}
