//go:build system

package volume

import (
	"cmp"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/internal/volume/ownership"
)

// A disk with a new device number is still the same disk. A clone that is mounted next to the
// original is not, even on the same machine.
func TestRenumberedDisk(t *testing.T) {
	formats := map[disktest.Kind][]string{disktest.Ext4: {"mkfs.ext4", "-q", "-F"}, disktest.XFS: {"mkfs.xfs", "-q"}, disktest.Btrfs: {"mkfs.btrfs", "-q"}}
	for _, kind := range disktest.Kinds() {
		t.Run(string(kind), func(t *testing.T) {
			dir, store := t.TempDir(), sim.New(sim.Options{})
			image, clone := filepath.Join(dir, "image"), filepath.Join(dir, "clone")
			disktest.Run(t, "truncate", "-s", fmt.Sprint(disktest.Smallest), image)
			disktest.Run(t, append(formats[kind], image)...)
			before, end := mountImage(t, kind, image, "")
			check := func(point string, want error) {
				t.Helper()
				v := openAt(t, point, store)
				if err := v.Owner.Check(t.Context()); !errors.Is(err, want) {
					t.Errorf("got %v, want %v", err, want)
				}
				if err := v.Close(); err != nil {
					t.Error(err)
				}
			}
			check(filepath.Join(dir, before), nil)
			end()
			now, end := mountImage(t, kind, image, "")
			defer end()
			if now == before {
				t.Fatalf("it is %s as before", now)
			}
			check(filepath.Join(dir, now), nil)
			// the kernel refuses to mount a clone next to the original, or gives it another fsid
			if kind == disktest.Btrfs {
				return
			}
			disktest.Run(t, "sync", "-f", filepath.Join(dir, now))
			disktest.Run(t, "cp", "--sparse=always", image, clone)
			options := map[disktest.Kind]string{disktest.Ext4: "rw", disktest.XFS: "nouuid"}[kind]
			twin, gone := mountImage(t, kind, clone, options)
			defer gone()
			check(filepath.Join(dir, twin), ownership.ErrNotOwner)
			check(filepath.Join(dir, now), nil)
		})
	}
}

// mountImage mounts an image from a new loop device, on a directory next to the image that is named
// after the device. end unmounts it. The device stays attached until the test ends, so that neither
// a later mount nor another test gets its number.
func mountImage(t *testing.T, kind disktest.Kind, image, options string) (name string, end func()) {
	t.Helper()
	device := strings.TrimSpace(disktest.Attach(t, "losetup", "-f", "--show", image))
	t.Cleanup(func() { _ = exec.Command("losetup", "-d", device).Run() })
	point := filepath.Join(filepath.Dir(image), filepath.Base(device))
	disktest.Run(t, "mkdir", "-p", point)
	disktest.Run(t, "mount", "-t", string(kind), "-o", cmp.Or(options, "rw"), device, point)
	return filepath.Base(device), func() {
		disktest.Unmount(t, point)
		disktest.Run(t, "rmdir", point) // removes the copies of the mount in other tests' mount namespaces
	}
}

func openAt(t *testing.T, path string, store *sim.Store) *Volume {
	t.Helper()
	root, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(root) // only the identity is used after this
	v, err := Open(t.Context(), Options{Root: root, Store: bucket.Plain(store), Prefix: "p"})
	if err != nil {
		t.Fatal(err)
	}
	return v
}
