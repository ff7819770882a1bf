package disk

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// Dir is an open directory in the backing directory's tree. It has a descriptor for the *at system
// calls, for which O_PATH is enough, and the file handle that identifies the directory.
type Dir struct {
	FD     int
	Handle linux.Handle
}

// OpenDir opens a backing directory for the *at system calls and for fsync.
func (d *Disk) OpenDir(h linux.Handle) (int, error) {
	return h.Open(d.Root, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC)
}

// OpenSubdir opens the directory with this name in parent. The caller closes its descriptor.
func OpenSubdir(parent int, name string) (Dir, error) {
	fd, err := linux.Open(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return Dir{}, err
	}
	h, err := linux.HandleAt(fd, "")
	if err != nil {
		return Dir{}, errors.Join(err, unix.Close(fd))
	}
	return Dir{FD: fd, Handle: h}, nil
}

// SyncDir makes the names in a backing directory durable.
func (d *Disk) SyncDir(h linux.Handle) error {
	dir, err := d.OpenDir(h)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	return durable.SyncDir(dir)
}

// IsRoot reports whether dir is the backing directory itself.
func (d *Disk) IsRoot(dir Dir) bool {
	h, err := linux.HandleAt(d.Root, "")
	return err == nil && h == dir.Handle
}

// PathOf returns the path of a directory relative to the root.
func (d *Disk) PathOf(fd int) (string, error) {
	root, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", d.Root))
	if err != nil {
		return "", err
	}
	path, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", fd))
	if err != nil {
		return "", err
	}
	if path == root {
		return "", nil
	}
	rest, ok := strings.CutPrefix(path, strings.TrimSuffix(root, "/")+"/")
	if !ok {
		return "", fmt.Errorf("directory %s is not below %s", path, root)
	}
	return rest, nil
}
