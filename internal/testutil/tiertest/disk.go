package tiertest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// SmallDisk creates an ext4 file system of 24 MiB in a file, and mounts it until the test ends.
// Unlike tmpfs, it needs blocks for directories and their entries. percentRoot percent of the
// blocks are reserved for root.
func SmallDisk(t testing.TB, percentRoot int) string {
	t.Helper()
	return Disk(t, 24<<20, percentRoot)
}

// Disk is SmallDisk with a size in bytes. The image is a sparse file.
func Disk(t testing.TB, size int64, percentRoot int) string {
	t.Helper()
	dir := t.TempDir()
	image := filepath.Join(dir, "image")
	path := filepath.Join(dir, "disk")
	err := errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, size), os.Mkdir(path, 0o700))
	if err != nil {
		t.Fatal(err)
	}
	disktest.Run(t, "mkfs.ext4", "-q", "-F", "-b", "4096", "-m", fmt.Sprint(percentRoot), "-N", "4096", image)
	disktest.Attach(t, "mount", "-o", "loop", image, path)
	t.Cleanup(func() { disktest.Unmount(t, path) })
	return path
}

// Fill uses up all free space of a disk. See [disktest.Fill].
func Fill(path string) error { return disktest.Fill(path) }
