//go:build system

package powercut

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/loopdisk"
)

const diskSize = 96 << 20

// mountOptions disable ext4's automatic flush of a file that is renamed over another, which tierfs
// must not rely on.
const mountOptions = "noauto_da_alloc,errors=remount-ro"

// disk is a disk that logs all changes and can be frozen.
type disk struct {
	*loopdisk.Disk
	dir string
}

// newDisk makes a disk in dir, which must exist, and mounts it at point.
func newDisk(ctx context.Context, dir, point string) (*disk, error) {
	base := filepath.Join(dir, baseFile)
	// A small journal forces frequent checkpoints.
	err := loopdisk.Format(ctx, base, diskSize, "-N", "8192", "-J", "size=4")
	if err == nil {
		err = errors.Join(clone(base, filepath.Join(dir, stateFile)), os.Mkdir(filepath.Join(dir, viewDir), 0o700))
	}
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), diskEnv+"="+dir)
	d, err := loopdisk.Start(ctx, cmd, filepath.Join(dir, viewDir), point, mountOptions)
	return &disk{d, dir}, err
}

// whileFrozen freezes the disk and calls f with the number of log entries. It gives up when ctx is
// canceled.
func (d *disk) whileFrozen(ctx context.Context, order string, after int, f func(entries int) error) error {
	if err := d.Send("%s %d", order, after); err != nil {
		return err
	}
	var entries int
	err := d.Expect(ctx, "still %d", &entries)
	if err == nil {
		err = f(entries)
	}
	// also after giving up, so that the disk resumes even if it freezes later
	return errors.Join(err, d.Send("thaw"))
}

// syncfs flushes a whole file system.
func syncfs(point string) error {
	dir, err := os.Open(point)
	if err != nil {
		return err
	}
	defer dir.Close()
	return unix.Syncfs(int(dir.Fd()))
}
