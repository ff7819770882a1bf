//go:build ci

package main

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/cmd/tierfs/estimate"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// objectBytes returns the size of all segment objects in the store.
func (w *world) objectBytes() (total int64) {
	err := filepath.Walk(w.store, func(path string, info fs.FileInfo, err error) error {
		if errors.Is(err, fs.ErrNotExist) { // the temporary file of a PUT, such as the status summary's
			return nil
		}
		if err == nil && strings.HasSuffix(path, ".log") {
			total += info.Size()
		}
		return err
	})
	if err != nil {
		w.t.Fatal(err)
	}
	return total
}

// compressibleWorld has two sealed segments of zeros, which local retention keeps.
func compressibleWorld(t *testing.T) *world {
	w := newWorld(t, 0)
	w.agedPartition("orders-0", 1, 1, 1)
	return w
}

// The estimate, the status and ls agree with the store, for uploaded and for remote segments.
func TestCompressionSavingsAreShown(t *testing.T) {
	w := compressibleWorld(t)
	var report estimate.Report
	if err := json.Unmarshal([]byte(w.must("estimate", "--json", "--compression", "auto", w.backingDir)), &report); err != nil {
		t.Fatal(err)
	}
	out := w.must("estimate", w.backingDir)
	w.mount("--store-compression", "auto", "--retention-disk-high-percent", "100")
	defer w.stop()
	wait.Eventually(t, "the uploads", func() bool { return w.status().Segments["uploaded"] == 2 })
	uploaded := w.status().Stored
	w.must("evict", "--all", w.backingDir)
	stored := w.objectBytes()
	if remote := w.status().Stored; remote != uploaded || remote.Bytes != stored || remote.SegmentBytes < 10*stored {
		t.Errorf("the status has %+v before and %+v after the eviction, and the store %d bytes", uploaded, remote, stored)
	}
	if got := report.Store.Bytes; got < stored*9/10 || got > stored*11/10 {
		t.Errorf("estimated %d bytes, stored %d", got, stored)
	}
	out += w.must("status", "--topics", w.backingDir) + w.must("ls", filepath.Join(w.backingDir, "orders-0"))
	t.Log(out)
	for _, want := range []string{"try --compression auto", "20 KiB of segments stored as", "REMOTE  STORED", "SIZE    STORED"} {
		if !strings.Contains(out, want) {
			t.Errorf("the output lacks %q", want)
		}
	}
}

// A reload turns compression on. The disk is above disk_high_percent, so the uploads stay
// uncompressed, and the status says so.
func TestSkippedCompressionIsShown(t *testing.T) {
	w := compressibleWorld(t)
	backingDir := filepath.Join(disktest.Mount(t, disktest.Ext4, 64<<20, "defaults"), "source")
	if err := os.CopyFS(backingDir, os.DirFS(w.backingDir)); err != nil {
		t.Fatal(err)
	}
	w.backingDir = backingDir
	t.Cleanup(w.detach) // before the disk is unmounted
	w.write("../filler", make([]byte, 4<<20))
	file := filepath.Join(filepath.Dir(backingDir), "tierfs.toml")
	w.write("../tierfs.toml", []byte("retention.tiered_storage = false\n"))
	w.mount("--config", file, "--retention-disk-high-percent", "2", "--retention-disk-low-percent", "1")
	defer w.stop()
	w.write("../tierfs.toml", []byte("store.compression = \"zstd\"\n"))
	w.must("reload", w.backingDir)
	wait.Eventually(t, "the uploads", func() bool { return w.status().Stored.SegmentBytes > 20<<10 })
	if s := w.status(); s.Compression.Skipped < 2 || s.Stored.Bytes != s.Stored.SegmentBytes {
		t.Errorf("compression: %+v, stored: %+v", s.Compression, s.Stored)
	}
	if out := w.must("status", w.backingDir); !strings.Contains(out, "upload attempts since startup") || !strings.Contains(out, "too little free space") {
		t.Errorf("the status does not explain the uncompressed uploads:\n%s", out)
	}
}
