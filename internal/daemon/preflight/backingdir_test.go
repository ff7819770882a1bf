//go:build system

package preflight

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestOverlay checks that the error for a directory on a container's root file system says what to
// use instead.
func TestOverlay(t *testing.T) {
	dir := t.TempDir()
	if err := unix.Mount("tierfs-test", dir, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	for _, name := range []string{"lower", "upper", "work", "merged"} {
		if err := os.Mkdir(filepath.Join(dir, name), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	merged := filepath.Join(dir, "merged")
	options := "lowerdir=" + dir + "/lower,upperdir=" + dir + "/upper,workdir=" + dir + "/work"
	if err := unix.Mount("overlay", merged, "overlay", 0, options); errors.Is(err, unix.ENODEV) {
		t.Skip("this kernel has no overlayfs")
	} else if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Unmount(merged, unix.MNT_DETACH) }()
	fd, err := unix.Open(merged, unix.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	if err := (&BackingDir{FD: fd}).checkHandles(merged); err == nil || !strings.Contains(err.Error(), "in a container, a volume") {
		t.Errorf("got %v", err)
	}
}
