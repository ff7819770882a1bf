//go:build system

package backing

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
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
		fd, err := unix.Open(path, unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = os.NewFile(uintptr(fd), path).Close() }() // before the disk is unmounted
		if err := errors.Join(Guard(fd, "tierfs"), os.Mkdir(filepath.Join(path, StateDir), 0o700), Guard(fd, "two")); err != nil {
			t.Fatal(err)
		}
		names, err := linux.Names(fd)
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

// After a crash between any two steps of packing or unpacking, the next mount recovers the whole
// state, including the inode of the identity.
func TestInterruptedPacking(t *testing.T) {
	aside := func(w *tree) {
		w.do(os.Link(filepath.Join(w.path, ".tierfs/volume"), filepath.Join(w.path, packedVolume)))
	}
	for what, crash := range map[string]func(*tree){
		"before the exchange": func(w *tree) { aside(w); w.write(packingName, "{") },
		"after the exchange":  func(w *tree) { w.pack(); w.write(packingName+"/volume", "old") },
		"after the way back":  func(w *tree) { aside(w); w.write(packingName, "") },
		"none":                func(w *tree) { w.pack() },
	} {
		t.Run(what, func(t *testing.T) {
			w := newTree(t)
			before := w.state()
			inode, err := linux.HandleAt(w.root, ".tierfs/volume")
			w.do(err)
			crash(w)
			w.do(Unpack(w.root))
			if after := w.state(); !maps.Equal(before, after) {
				t.Errorf("%v was %v", after, before)
			}
			for _, n := range []string{packingName, packedVolume} {
				if _, err := os.Lstat(filepath.Join(w.path, n)); !errors.Is(err, os.ErrNotExist) {
					t.Errorf("%s is left: %v", n, err)
				}
			}
			if now, err := linux.HandleAt(w.root, ".tierfs/volume"); err != nil || now != inode {
				t.Errorf("the identity has another inode, %v", err)
			}
		})
	}
}
