//go:build system

package backing

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// The guard is listed before .tierfs on file systems where the name determines the order, so that
// Kafka reports the guard. The order is stable on every file system.
func TestGuardComesFirst(t *testing.T) {
	disktest.Each(t, disktest.Smallest, func(t *testing.T, _ disktest.Kind, root string) {
		path := filepath.Join(root, "s")
		if err := os.Mkdir(path, 0o755); err != nil {
			t.Fatal(err)
		}
		fd, err := openDir(-1, path)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = os.NewFile(uintptr(fd), path).Close() }() // before the disk is unmounted
		if err := errors.Join(Guard(fd, "one"), os.Mkdir(filepath.Join(path, StateDir), 0o700), Guard(fd, "two")); err != nil {
			t.Fatal(err)
		}
		names, err := sys.Names(fd)
		if err != nil || len(names) != 2 || (!IsGuard(names[0]) && !IsGuard(names[1])) {
			t.Fatal(names, err)
		}
		t.Log(names)
		if b, err := os.ReadFile(filepath.Join(path, names[slices.IndexFunc(names, IsGuard)], guardReadme)); err != nil || string(b) != "two" {
			t.Errorf("%q, %v", b, err)
		}
		if _, ok := Visible(names[slices.IndexFunc(names, IsGuard)]); ok {
			t.Error("it is visible")
		}
	})
}
