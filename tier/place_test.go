package tier

import (
	"cmp"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/objstore/sim"
)

// What tells a source that has moved, or a disk that was renumbered, from a copy and a clone.
func TestKinOf(t *testing.T) {
	ext4 := here{
		instance: instance{"m1", "aaaaaaaabbbbbbbb", "1:0c"}, Place: source.Place{Disk: "u1", Device: "8:1", Boot: "b1", Hardware: "h1"},
		mounted: func(device string) bool { return device == "8:9" },
	}
	xfs := ext4
	xfs.fsid, xfs.numbered = "0000080100000000", true
	twin := xfs
	twin.twins = true
	// claimed is the record of a claim at this place, but for what change does to it.
	claimed := func(h here, change func(*instance, *source.Place)) source.Owner {
		i, p := h.instance, h.Place
		change(&i, &p)
		return source.Owner{Instance: i.String(), Signs: true, Place: p}
	}
	older := func(h here, change func(*instance, *source.Place)) source.Owner {
		rec := claimed(h, change)
		return source.Owner{Instance: rec.Instance}
	}
	for _, c := range []struct {
		name string
		here here
		have source.Owner
		want kin
	}{
		{"the same", ext4, claimed(ext4, func(*instance, *source.Place) {}), sameSource},
		{"after a boot", ext4, claimed(ext4, func(_ *instance, p *source.Place) { p.Boot, p.Device = "b0", "8:9" }), sameSource},
		{"attached anew", ext4, claimed(ext4, func(_ *instance, p *source.Place) { p.Device = "8:2" }), sameSource},
		{"a clone beside the original", ext4, claimed(ext4, func(_ *instance, p *source.Place) { p.Device = "8:9" }), elsewhere},
		{"another machine", ext4, claimed(ext4, func(i *instance, _ *source.Place) { i.machine = "m0" }), elsewhere},
		{"another machine of the same image", ext4, claimed(ext4, func(_ *instance, p *source.Place) { p.Boot, p.Hardware = "b0", "h0" }), elsewhere},
		{"a machine without hardware id", ext4, claimed(ext4, func(_ *instance, p *source.Place) { p.Boot, p.Hardware = "b0", "" }), sameSource},
		{"copied files", ext4, claimed(ext4, func(i *instance, _ *source.Place) { i.handle = "1:0d" }), copied},
		{"another disk", ext4, claimed(ext4, func(_ *instance, p *source.Place) { p.Disk = "u0" }), copied},
		{"an XFS that was renumbered", xfs, claimed(xfs, func(i *instance, p *source.Place) { i.fsid, p.Device = "0000081100000000", "8:17" }), sameSource},
		{"an XFS beside its twin", twin, claimed(xfs, func(i *instance, p *source.Place) { i.fsid, p.Device = "0000081100000000", "8:17" }), elsewhere},

		{"an older claim", ext4, older(ext4, func(*instance, *source.Place) {}), sameSource},
		{"an older claim, another machine", ext4, older(ext4, func(i *instance, _ *source.Place) { i.machine = "" }), elsewhere},
		{"an older claim, another disk", ext4, older(ext4, func(i *instance, _ *source.Place) { i.fsid = "aaaaaaaa00000000" }), copied},
		{"an older claim of an XFS that was renumbered", xfs, older(xfs, func(i *instance, _ *source.Place) { i.fsid = "0000081100000000" }), sameSource},
		{"an older claim of an XFS beside its twin", twin, older(xfs, func(i *instance, _ *source.Place) { i.fsid = "0000081100000000" }), elsewhere},
		{"an older claim of an ext4, copied to XFS", xfs, older(ext4, func(*instance, *source.Place) {}), copied},
		{"no instance", ext4, source.Owner{Instance: "x"}, copied},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := c.here.kinOf(c.have); got != c.want {
				t.Errorf("got %d, want %d", got, c.want)
			}
		})
	}
}

// A disk that has another number than before is the same one, and a clone of it beside the original is none, also on the same machine.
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
				if err := v.CheckOwner(t.Context()); !errors.Is(err, want) {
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
			if kind == disktest.Btrfs { // the kernel does not mount a clone beside the original, or gives it another fsid
				return
			}
			disktest.Run(t, "sync", "-f", filepath.Join(dir, now))
			disktest.Run(t, "cp", "--sparse=always", image, clone)
			options := map[disktest.Kind]string{disktest.Ext4: "rw", disktest.XFS: "nouuid"}[kind]
			twin, gone := mountImage(t, kind, clone, options)
			defer gone()
			check(filepath.Join(dir, twin), ErrNotOwner)
			check(filepath.Join(dir, now), nil)
		})
	}
}

// mountImage mounts an image from a loop device of its own, at the device's name beside the image. end unmounts it. The device stays
// attached until the test ends, so that neither a later mount nor another test gets its number.
func mountImage(t *testing.T, kind disktest.Kind, image, options string) (name string, end func()) {
	t.Helper()
	device := strings.TrimSpace(disktest.Attach(t, "losetup", "-f", "--show", image))
	t.Cleanup(func() { _ = exec.Command("losetup", "-d", device).Run() })
	point := filepath.Join(filepath.Dir(image), filepath.Base(device))
	disktest.Run(t, "mkdir", "-p", point)
	disktest.Run(t, "mount", "-t", string(kind), "-o", cmp.Or(options, "rw"), device, point)
	return filepath.Base(device), func() {
		disktest.Unmount(t, point)
		disktest.Run(t, "rmdir", point) // ends the copies of the mount in other tests' mount namespaces
	}
}

func openAt(t *testing.T, path string, store *sim.Store) *Volume {
	t.Helper()
	root, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(root) // nothing but the identity is looked at behind this
	v, err := Open(t.Context(), Options{Root: root, Store: store, Prefix: "p"})
	if err != nil {
		t.Fatal(err)
	}
	return v
}
