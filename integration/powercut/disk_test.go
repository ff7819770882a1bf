package powercut

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/loopdisk"
)

const diskSize = 96 << 20

// ext4 would by itself write a file's bytes before it renames the file over another: a help that
// tierfs must not need.
const mountOptions = "noauto_da_alloc,errors=remount-ro"

// disk is a disk that can stand still, and of which everything is written down.
type disk struct {
	*loopdisk.Disk
	dir string
}

// newDisk makes a disk in dir, which must exist, and mounts it at point.
func newDisk(ctx context.Context, dir, point string) (*disk, error) {
	base := filepath.Join(dir, baseFile)
	// A small journal has to be emptied into the blocks' own places all the time.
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

// still lets the disk stand still, and calls f meanwhile with the number of entries of the log. It
// gives up when ctx ends.
func (d *disk) still(ctx context.Context, order string, after int, f func(entries int) error) error {
	if err := d.Order("%s %d", order, after); err != nil {
		return err
	}
	var entries int
	err := d.Expect(ctx, "still %d", &entries)
	if err == nil {
		err = f(entries)
	}
	return errors.Join(err, d.Order("thaw")) // whoever gives up still lets it go on, then or later
}

// syncfs writes all of a file system down.
func syncfs(point string) error {
	dir, err := os.Open(point)
	if err != nil {
		return err
	}
	defer dir.Close()
	return unix.Syncfs(int(dir.Fd()))
}
