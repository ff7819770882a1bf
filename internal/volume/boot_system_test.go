//go:build system

package volume

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// A volume opens on a full disk, which is when tierfs is needed most.
func TestOpenOnAFullDisk(t *testing.T) { bubble(t, testOpenOnAFullDisk) }

func testOpenOnAFullDisk(t *testing.T) {
	w := newWorld(t, 0)
	w.close()
	w.path = t.TempDir()
	w.do(unix.Mount("tmpfs", w.path, "tmpfs", 0, "size=1m"))
	defer unix.Unmount(w.path, unix.MNT_DETACH)
	defer w.close()
	w.open()
	w.close()
	var err error
	for i := 0; err == nil; i++ {
		err = os.WriteFile(filepath.Join(w.path, fmt.Sprint("fill", i)), make([]byte, 4096), 0o644)
	}
	if !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("the disk is not full: %v", err)
	}
	w.open()
}
