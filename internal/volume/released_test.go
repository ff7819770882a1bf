package volume

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
)

// unpackReleased extracts testdata/released.tar.gz into dir. The archive has a backing directory,
// its chunk cache and a bucket, as tierfs 0.1.0 left them.
func unpackReleased(t *testing.T, dir string) {
	t.Helper()
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	f, err := os.Open("testdata/released.tar.gz")
	must(err)
	defer f.Close()
	z, err := gzip.NewReader(f)
	must(err)
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		must(err)
		path := filepath.Join(dir, h.Name)
		if h.Typeflag == tar.TypeDir {
			must(os.MkdirAll(path, 0o755))
			continue
		}
		b, err := io.ReadAll(r)
		must(err)
		must(os.WriteFile(path, b, h.FileInfo().Mode()))
		must(os.Chtimes(path, h.ModTime, h.ModTime))
		for key, value := range h.PAXRecords {
			if name, ok := strings.CutPrefix(key, "SCHILY.xattr."); ok {
				must(unix.Setxattr(path, name, []byte(value), 0))
			}
		}
	}
}

// A volume of tierfs 0.1.0 is fully usable. Remote segments can be read, an uploaded segment can be
// evicted, and a deleted one is garbage-collected.
func TestReleasedVolumeOpens(t *testing.T) {
	dir := t.TempDir()
	unpackReleased(t, dir)
	store, err := dirstore.Open(filepath.Join(dir, "store"))
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	w := &world{t: t, path: filepath.Join(dir, "source"), root: -1, takeOwnership: true}
	cacheDir, err := unix.Open(filepath.Join(w.path, ".tierfs/cache"), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	w.do(err)
	defer unix.Close(cacheDir)
	cache, err := chunkcache.New(chunkcache.Options{Dir: cacheDir, Store: store})
	w.do(err)
	defer cache.Close()
	w.tune = func(o *Options) { o.Store, o.Cache, o.Prefix = bucket.Plain(objstore.Store(store)), cache, "tierfs" }
	w.open()
	defer w.close()
	w.wantCurrentFormat()
	w.wantState("t-0", 40, Remote)
	w.wantState("t-0", 80, Remote)
	w.wantState("t-0", 120, Uploaded)
	w.do(w.v.Owner.Check(t.Context()))
	w.do(w.evict("t-0", 120))
	for _, with := range []string{"the indexes beside them", "those in the store, each in an object of its own"} {
		for start := uint64(40); start < 160; start += 40 {
			want, _, _ := segmenttest.Kafka(start, 8, 5, 200)
			f := w.segment("t-0", start).File
			if b, err := coldBytes(t, f); err != nil || !bytes.Equal(b, want) {
				t.Errorf("segment %d with %s: %d bytes, %v", start, with, len(b), err)
			}
			key, err := w.v.registry.Key(f.ReadLocation().rec, ".log")
			w.do(err)
			cache.Drop(key)
			_ = os.Remove(filepath.Join(w.path, "t-0", segment.FormatBaseOffset(start)+".index"))
		}
	}
	if n := len(w.v.Deletions.Pending()); n != 1 {
		t.Errorf("%d tombstones", n)
	}
	w.collectAll()
	if left := w.v.Deletions.Pending(); len(left) != 0 {
		t.Errorf("tombstones %v", left)
	}
}
