// Package disktest makes small disks for tests: ext4, XFS and btrfs in sparse files on loop
// devices, mounted until the test ends.
package disktest

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/serial"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// Kind is a file system, by its name in mount(8).
type Kind string

// These are the file systems on which brokers keep their data.
const (
	Ext4  Kind = "ext4"
	XFS   Kind = "xfs"
	Btrfs Kind = "btrfs"
)

// Kinds returns all kinds.
func Kinds() []Kind { return []Kind{Ext4, XFS, Btrfs} }

// Smallest is the minimum disk size that mkfs.xfs accepts, in bytes. Every kind supports this size.
const Smallest = 300 << 20

// format returns the command that creates a file system in an image. The caller appends the image's
// path.
func (k Kind) format() []string {
	switch k {
	case XFS:
		return []string{"mkfs.xfs", "-q", "-f"}
	case Btrfs:
		return []string{"mkfs.btrfs", "-q", "-f"}
	}
	return []string{"mkfs.ext4", "-q", "-F", "-b", "4096", "-m", "0"}
}

// Mount creates a disk of size bytes and mounts it until the test ends, with the given mount(8)
// options ("" for none). It returns the mount point, which all users may enter. The image is
// sparse, so only written blocks use space on the underlying disk.
func Mount(t testing.TB, kind Kind, size int64, options string) string {
	t.Helper()
	dir := t.TempDir()
	image := filepath.Join(dir, "image")
	point := filepath.Join(dir, "disk")
	if err := errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, size), os.Mkdir(point, 0o755)); err != nil {
		t.Fatal(err)
	}
	if kind == Btrfs { // its mkfs opens every mounted loop device, and fails if one is unmounted meanwhile
		runDuring(t, serial.CopyMounts, append(kind.format(), image)...)
	} else {
		Run(t, append(kind.format(), image)...)
	}
	mount := []string{"mount", "-t", string(kind), "-o", "loop"}
	if options != "" {
		mount = append(mount, "-o", options)
	}
	Attach(t, append(mount, image, point)...)
	t.Cleanup(func() { Unmount(t, point) })
	return point
}

// Unmount unmounts a disk, and retries while the disk is busy, as an operator would. The disk is
// busy while a request is in flight. It is also briefly busy when another test starts a program,
// because the child has copies of this process's descriptors until it calls execve. The test fails
// if the disk stays busy.
func Unmount(t testing.TB, point string) {
	t.Helper()
	var err error
	timeout := wait.Until(context.Background(), func() (bool, error) {
		err = serial.Do(serial.Unmount, func() error { return unix.Unmount(point, 0) })
		return !errors.Is(err, unix.EBUSY), nil
	})
	if err != nil {
		t.Errorf("unmount %s: %v", point, errors.Join(err, timeout, unix.Unmount(point, unix.MNT_DETACH)))
	}
}

// Attach runs a command that allocates a free loop device, and returns its output. The test fails
// if the command does.
func Attach(t testing.TB, args ...string) string {
	t.Helper()
	return runDuring(t, serial.AttachLoop, args...)
}

// runDuring runs a command while no step runs that conflicts with step, and returns its output.
func runDuring(t testing.TB, step serial.Step, args ...string) string {
	t.Helper()
	var out []byte
	err := serial.Do(step, func() (err error) {
		out, err = exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput()
		return err
	})
	if err != nil {
		t.Fatalf("%q: %v: %s", args, err, out)
	}
	return string(out)
}

// Each runs a test on a disk of each kind, of size bytes.
func Each(t *testing.T, size int64, run func(t *testing.T, kind Kind, path string)) {
	for _, kind := range Kinds() {
		t.Run(string(kind), func(t *testing.T) { run(t, kind, Mount(t, kind, size, "")) })
	}
}

// Run runs a command, and fails the test if the command fails.
func Run(t testing.TB, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%q: %v: %s", args, err, out)
	}
}
