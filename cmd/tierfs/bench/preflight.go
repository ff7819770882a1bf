package bench

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

const fuseDevice = "/dev/fuse"

// preflight checks this machine, and completes the plan with what it finds.
func (p *Plan) preflight() (err error) {
	if os.Geteuid() != 0 {
		return errors.New("the benchmark mounts a scratch volume, which requires root; run it with sudo")
	}
	device, err := os.OpenFile(fuseDevice, os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("%w; run `modprobe fuse`, or give the container the device and CAP_SYS_ADMIN", err)
	}
	if err := device.Close(); err != nil {
		return err
	}
	p.Fio, err = fioVersion(p.options.Environ)
	if err != nil {
		return err
	}
	parent := filepath.Dir(p.Dir)
	disk, err := inspect(parent)
	if err != nil {
		return fmt.Errorf("scratch directory: %w; choose another directory with --dir", err)
	}
	if _, err := linux.HandleAt(unix.AT_FDCWD, parent); errors.Is(err, unix.EOPNOTSUPP) {
		return fmt.Errorf("%s is on %s, which has no file handles; choose a directory on ext4, XFS or btrfs with --dir", parent, disk.Type)
	}
	p.Disk = disk.Source + ", " + disk.Type
	if disk.Type == "tmpfs" || disk.Type == "ramfs" {
		p.Warnings = append(p.Warnings, fmt.Sprintf(
			"%s is in memory (%s), so the local and cached figures say nothing about a disk; choose a directory with --dir", parent, disk.Type))
	}
	return p.checkSpace(disk)
}

// checkSpace checks the free space for the scratch directory, and for a store that is a directory.
func (p *Plan) checkSpace(scratch disk) error {
	if p.settings.Store.Backend == "fs" {
		store, err := inspect(filepath.Dir(p.settings.Store.FS.Path))
		switch {
		case err != nil:
			return fmt.Errorf("store.fs.path: %w; choose another directory as the store", err)
		case store.Device == scratch.Device:
			p.DiskBytes += p.UploadBytes
		case store.free < p.UploadBytes:
			return fmt.Errorf("store.fs.path: %s has %s free, and the benchmark needs %s; lower --size", store.Point, bytesText(store.free), bytesText(p.UploadBytes))
		}
	}
	// The chunk cache leaves a 32nd of the disk free, at most 1 GiB, and is trimmed before it is full.
	if need := p.DiskBytes + p.UploadBytes/2 + min(scratch.size/32, 1<<30); scratch.free < need {
		return fmt.Errorf("%s has %s free, and the benchmark needs %s with headroom; lower --size, or choose another directory with --dir",
			filepath.Dir(p.Dir), bytesText(scratch.free), bytesText(need))
	}
	return nil
}

// disk is the file system of a directory.
type disk struct {
	mountinfo.Mount
	free, size int64
}

// inspect returns the file system of a directory. It fails for a directory that a broker uses.
func inspect(dir string) (d disk, err error) {
	if dir, err = filepath.EvalSymlinks(dir); err != nil {
		return d, err
	}
	mounts, err := mountinfo.Mounts()
	if err != nil {
		return d, err
	}
	for _, m := range mounts {
		if strings.HasPrefix(dir+"/", strings.TrimSuffix(m.Point, "/")+"/") && len(m.Point) >= len(d.Point) {
			d.Mount = m
		}
	}
	if d.Type == mountinfo.FSType {
		return d, fmt.Errorf("%s is in a tierfs mount", dir)
	}
	if err := outsideLogDirectory(dir); err != nil {
		return d, err
	}
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return d, &os.PathError{Op: "statfs", Path: dir, Err: err}
	}
	d.free = int64(st.Bavail) * st.Bsize
	d.size = int64(st.Blocks) * st.Bsize
	return d, nil
}

// outsideLogDirectory fails unless dir is a directory outside every Kafka log directory. Kafka does
// not start if its log directory has a subdirectory that is not a partition.
func outsideLogDirectory(dir string) error {
	for at := dir; ; at = filepath.Dir(at) {
		switch _, err := os.Stat(filepath.Join(at, "meta.properties")); {
		case err == nil && at == dir:
			return fmt.Errorf("%s is a Kafka log directory", dir)
		case err == nil:
			return fmt.Errorf("%s is inside the Kafka log directory %s", dir, at)
		case errors.Is(err, unix.ENOTDIR):
			return fmt.Errorf("%s is not a directory", dir)
		case at == filepath.Dir(at):
			return nil
		}
	}
}
