//go:build nightly

package mount

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestRefusedPaths shows that settings whose values cannot be right are refused, and that nothing
// is touched.
func TestRefusedPaths(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, settings, mount string // @ stands for the parent of the backing directory and the mount point
		says                  []string
	}{
		{"negative size", "[cache]\nsize = \"-1 GiB\"\n", "", []string{"size", "-1 gib", "tierfs.toml:"}},
		{"negative time", "[fetch]\ntimeout = \"-1 s\"\n", "", []string{"timeout", "-1 s"}},
		{"wrong unit", "[retention]\ndelete_grace = \"5 GiB\"\n", "", []string{"delete_grace", "5 gib"}},
		{"unknown table", "[tiering]\nx = 1\n", "", []string{"tiering", "tierfs.toml:"}},
		{"cache in the source", "[cache]\npath = \"@/data/cache\"\n", "", []string{"cache.path", "is inside"}},
		{"cache in the mount", "[cache]\npath = \"@/view/cache\"\n", "mountpoint = \"@/view\"\n", []string{"cache.path", "is inside"}},
		{"cache by a link into the mount", "[cache]\npath = \"@/link/cache\"\n", "mountpoint = \"@/view\"\n", []string{"cache.path", "is inside"}},
		{"state in the source", "", "state_dir = \"@/data/state\"\n", []string{"state_dir", "is inside"}},
		{"mount point in the source", "", "mountpoint = \"@/data/t-0\"\n", []string{"mountpoint", "is inside"}},
		{"cache that is a file", "[cache]\npath = \"@/file\"\n", "", []string{"cache.path", "not a directory"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := t.TempDir()
			p := fixture.NewPlainIn(t, root, fixture.FSStore(t), "", "t")
			p.Must(os.Mkdir(filepath.Join(root, "view"), 0o755))
			p.Must(os.Symlink("view", filepath.Join(root, "link")))
			p.Must(os.WriteFile(filepath.Join(root, "file"), nil, 0o644))
			config := filepath.Join(t.TempDir(), "tierfs.toml")
			text := strings.ReplaceAll("[mount]\n"+c.mount+p.Store.Settings+c.settings, "@", root)
			p.Must(os.WriteFile(config, []byte(text), 0o644))
			p.Refused([]string{"--config", config}, c.says...)
		})
	}
	t.Run("store in the source", func(t *testing.T) {
		p := fixture.NewPlain(t, rig.Store{}, "", "t")
		p.Refused([]string{"--store", "fs:" + p.BackingDir + "/store"}, "store.fs.path", "is inside")
	})
}

// TestRefusedState damages each state file that a mount requires. The error names the file, and the
// volume works again once the file is restored.
func TestRefusedState(t *testing.T) {
	t.Parallel()
	p := fixture.NewPlain(t, fixture.FSStore(t), "", "t")
	p.Mount()
	p.Evict()
	p.Stop()
	config := []string{"--config", p.Daemon.Config()}
	for _, c := range []struct {
		name, path string
		how        func(path string) error
	}{
		{"no identity", ".tierfs/volume", func(string) error { return nil }},
		{"empty identity", ".tierfs/volume", func(path string) error { return os.WriteFile(path, nil, 0o600) }},
		{"a directory for the identity", ".tierfs/volume", mkdir},
		{"a pipe for the identity", ".tierfs/volume", fifo},
		{"damaged epoch", ".tierfs/epoch", func(path string) error { return os.WriteFile(path, []byte("{"), 0o600) }},
		{"damaged attributes of the root", ".tierfs/root", func(path string) error { return os.WriteFile(path, []byte("{"), 0o600) }},
		{"a directory for the lock", ".tierfs/lock", mkdir},
		{"a file for the registry", ".tierfs/partitions", func(path string) error { return os.WriteFile(path, nil, 0o600) }},
		{"a link for the tombstones", ".tierfs/tombstones", linkTo("/tmp")},
		{"a file for the state", ".tierfs", func(path string) error { return os.WriteFile(path, nil, 0o600) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := *p
			p.T = t
			aside := filepath.Join(filepath.Dir(p.BackingDir), "aside")
			here := filepath.Join(p.BackingDir, c.path)
			p.Must(os.Rename(here, aside))
			defer func() {
				p.Must(os.RemoveAll(here))
				p.Must(os.Rename(aside, here))
			}()
			p.Must(c.how(here))
			p.Refused(config, c.path)
		})
	}
	p.Mount()
	for _, start := range p.BaseOffsets {
		p.VerifySegment("t-0" + fixture.BaseName(start) + ".log")
	}
	p.Stop()
}

// TestReadOnlyBackingDir checks that a read-only backing directory is refused, whether it is new or was
// mounted before.
func TestReadOnlyBackingDir(t *testing.T) {
	t.Parallel()
	p := fixture.NewPlain(t, fixture.FSStore(t), "", "t")
	config := []string{"--config", p.Daemon.Config()}
	readOnly := func() {
		t.Helper()
		p.Must(unix.Mount(p.BackingDir, p.BackingDir, "", unix.MS_BIND, ""))
		defer func() { p.Must(unix.Unmount(p.BackingDir, unix.MNT_DETACH)) }()
		p.Must(unix.Mount("", p.BackingDir, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""))
		if output := p.Refused(config, "read-only file system"); strings.Count(output, "read-only") != 1 {
			t.Errorf("it says the same twice: %s", output)
		}
	}
	readOnly()
	p.Mount()
	p.Evict()
	p.Stop()
	readOnly()
	p.Mount()
	p.VerifySegment("t-0" + log)
	p.Stop()
}

// TestFullBackingDir mounts an existing volume on a full disk. Everything is readable, and tiering
// continues once there is free space. A new volume is refused on that disk.
func TestFullBackingDir(t *testing.T) {
	t.Parallel()
	disk := t.TempDir()
	if err := unix.Mount("tmpfs", disk, "tmpfs", 0, "size=8m,mode=0755"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(disk, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	p := fixture.NewPlainIn(t, disk, fixture.FSStore(t), "", "t", "held")
	fill := func() {
		t.Helper()
		if err := os.WriteFile(filepath.Join(disk, "filler"), make([]byte, 16<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
			t.Fatalf("the disk takes everything: %v", err)
		}
	}
	fill()
	p.Refused([]string{"--config", p.Daemon.Config()}, "no space left")
	p.Must(os.Remove(filepath.Join(disk, "filler")))
	p.Mount()
	p.Evict("--topic", "t")
	p.Stop()
	fill()
	p.Mount()
	for _, topic := range []string{"t-0", "held-0"} {
		for _, start := range p.BaseOffsets {
			p.VerifySegment(topic + fixture.BaseName(start) + ".log")
		}
	}
	if err := os.WriteFile(p.View("more"), make([]byte, 1<<20), 0o644); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("a write on the full disk: %v", err)
	}
	p.Must(os.Remove(filepath.Join(disk, "filler")))
	p.Must(os.WriteFile(p.View("more"), make([]byte, 1<<20), 0o644))
	p.Evict()
	p.Stop()
	if findings := p.Check("--deep"); len(findings) > 0 {
		t.Errorf("a check finds %q", findings)
	}
}
