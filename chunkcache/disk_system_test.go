//go:build system

package chunkcache

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// tmpfs mounts a file system of a few MiB for the test.
func tmpfs(t *testing.T, size string) string {
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size="+size); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// The cache leaves headroom for other users of the disk, shrinks when they use it up, and grows
// again later.
func TestFullDisk(t *testing.T) { bubble(t, testFullDisk) }

func testFullDisk(t *testing.T) {
	dir := tmpfs(t, "8m")
	f := newFixtureAt(t, dir, func(o *Options) { o.ReadaheadMax = 0 }) // a scan would bypass the disk
	o, data := f.store.object("k", 16<<20, 3000)
	readAll := func() {
		t.Helper()
		for off := int64(0); off < o.Size; off += 100_000 {
			f.read(o, data, off, min(100_000, o.Size-off))
		}
		f.waitForBackground()
		f.consistent()
		if f.Stats().Degraded {
			t.Error("a full disk counts as one that fails")
		}
	}
	isLeft := func() {
		t.Helper()
		var disk unix.Statfs_t
		if err := unix.Statfs(dir, &disk); err != nil || disk.Bavail < disk.Blocks/32 {
			t.Errorf("%d of %d blocks are left to others; %v", disk.Bavail, disk.Blocks, err)
		}
	}
	readAll()
	isLeft()
	if st := f.Stats(); st.Bytes < 5<<20 {
		t.Errorf("%+v", st)
	}
	other := filepath.Join(dir, "other")
	if err := os.WriteFile(other, make([]byte, 8<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatal(err)
	}
	for f.refreshBudget() {
		f.trim()
	}
	f.waitForBackground() // the cache may have begun to remove files by itself
	isLeft()
	readAll()
	if err := os.Remove(other); err != nil {
		t.Fatal(err)
	}
	f.refreshBudget()
	readAll()
	if st := f.Stats(); st.Bytes < 5<<20 {
		t.Errorf("%+v", st)
	}
}

// On a read-only disk the cache serves the chunks that it has, fetches the rest, and
// reports itself degraded.
func TestReadOnlyDisk(t *testing.T) { bubble(t, testReadOnlyDisk) }

func testReadOnlyDisk(t *testing.T) {
	dir := tmpfs(t, "8m")
	f := newFixtureAt(t, dir, nil)
	o, data := f.store.object("k", 1<<20, 3000)
	f.read(o, data, 0, 100_000)
	f.waitForBackground()
	f.closeIdle() // a file open for writing would keep the mount writable
	if err := unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
		t.Fatal(err)
	}
	f.store.reset()
	f.read(o, data, 0, 100_000)
	if n := f.store.count(); n > 0 {
		t.Errorf("%d GETs of what is on the disk", n)
	}
	f.read(o, data, 0, o.Size)
	f.waitForBackground()
	if !f.Stats().Degraded {
		t.Errorf("%+v", f.Stats())
	}
	if err := f.Cache.Close(); !errors.Is(err, unix.EROFS) {
		t.Errorf("close: %v", err)
	}
	f.start() // starting on a read-only disk also works
	f.waitForBackground()
	f.read(o, data, 0, o.Size)
	if err := f.Cache.Close(); !errors.Is(err, unix.EROFS) {
		t.Errorf("close: %v", err)
	}
	f.Cache = nil
}

// A file that cannot be removed counts against the budget until a retry succeeds.
func TestRemovedLater(t *testing.T) { bubble(t, testRemovedLater) }

func testRemovedLater(t *testing.T) {
	dir := tmpfs(t, "8m")
	f := newFixtureAt(t, dir, nil)
	o, data := f.store.object("k", 1<<20, 3000)
	f.read(o, data, 0, o.Size)
	f.waitForBackground()
	f.closeIdle() // a file open for writing would keep the mount writable
	if err := unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
		t.Fatal(err)
	}
	f.Drop(o.Key)
	f.retryDispose()
	if st := f.Stats(); st.Bytes != f.onDisk() || st.Bytes == 0 {
		t.Errorf("%d bytes count of %d", st.Bytes, f.onDisk())
	}
	if err := unix.Mount("", dir, "", unix.MS_REMOUNT, ""); err != nil {
		t.Fatal(err)
	}
	f.retryDispose()
	if st := f.Stats(); st.Bytes != 0 || st.Chunks != 0 || len(f.files()) > 0 {
		t.Errorf("%+v, and %q", st, f.files())
	}
	f.consistent()
}
