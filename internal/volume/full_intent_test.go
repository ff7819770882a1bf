//go:build system

package volume

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/internal/volume/reserve"
)

// tmpfs mounts a small disk until the test ends, and returns its path and a
// descriptor of its directory.
func tmpfs(t *testing.T) (string, int) {
	t.Helper()
	path := t.TempDir()
	if err := unix.Mount("tmpfs", path, "tmpfs", 0, "size=64k,mode=0700"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { disktest.Unmount(t, path) })
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Close(fd) })
	return path, fd
}

// On a full disk without a reserve, an upload does not read the segment, because it could not write
// the intent.
func TestNoSpaceForAnIntent(t *testing.T) {
	w := newRealTimeWorld(t, 3, needsUnmount)
	bad := append([]byte(nil), w.logs[0]...)
	bad[len(bad)-1] ^= 1 // any verification would report this
	w.write("t-0/"+name(0), bad)
	disk, fd := tmpfs(t)
	filler := filepath.Join(disk, "filler")
	if err := os.WriteFile(filler, make([]byte, 1<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("the disk takes everything: %v", err)
	}
	w.v.Disk.Reserve.Close()
	defer w.close() // before the disk is unmounted
	w.v.Disk.Reserve = reserve.Open(reserve.Options{StateDir: fd, Log: w.v.log, Point: w.v.Disk.Point})
	if _, err := w.v.Transfers.Prepare(t.Context(), w.partition("t-0"), w.segment("t-0", 0)); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
	w.do(os.Remove(filler))
	u, err := w.v.Transfers.Prepare(t.Context(), w.partition("t-0"), w.segment("t-0", 0))
	w.do(err)
	defer u.Close()
	if u.Anomaly == nil {
		t.Error("with free space it was not read either")
	}
}
