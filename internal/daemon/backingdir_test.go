//go:build system

package daemon

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/preflight"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// A known backing directory without a guard can be mounted even if a quota leaves no space for the
// guard.
func TestMountUnderQuotaWithoutGuard(t *testing.T) {
	disk := disktest.Mount(t, disktest.Btrfs, disktest.Smallest, "")
	path := filepath.Join(disk, "source")
	disktest.Run(t, "btrfs", "quota", "enable", disk)
	disktest.Run(t, "btrfs", "subvolume", "create", path)
	disktest.Run(t, "btrfs", "qgroup", "limit", "1m", path)
	ballast, err := os.Create(filepath.Join(path, "ballast"))
	for b := make([]byte, 16<<10); err == nil; {
		if _, err = ballast.Write(b); err == nil {
			err = ballast.Sync()
		}
	}
	if !errors.Is(err, unix.EDQUOT) || ballast.Close() != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(path, "guard"), 0o700); !errors.Is(err, unix.EDQUOT) {
		t.Skipf("the quota still has space for a directory: %v", err)
	}
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	d := &backingDir{BackingDir: &preflight.BackingDir{FD: fd, Known: true}, cfg: &config.Config{}, log: slog.New(slog.DiscardHandler)}
	if err := d.prepare(); err != nil {
		t.Error(err)
	}
	d.Known = false
	if err := d.prepare(); !errors.Is(err, unix.EDQUOT) {
		t.Errorf("a new volume: %v", err)
	}
}
