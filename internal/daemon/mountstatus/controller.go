package mountstatus

import (
	"io/fs"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/volume/disk"
)

// isController returns [status.Status.Controller] for an open backing directory.
func isController(root int) *bool {
	found, err := kafka.IsController(backingFS(root))
	if err != nil {
		return nil
	}
	return &found
}

// backingFS reads an open backing directory. It follows no symlink, and waits for no FIFO.
type backingFS int

// Open implements fs.FS.
func (root backingFS) Open(name string) (fs.File, error) {
	fd, err := linux.Open(int(root), name, unix.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		fd, err = linux.Open(int(root), name, unix.O_RDONLY, 0) // only a regular file
	}
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}

// ReadFile implements fs.ReadFileFS, and refuses a large file.
func (root backingFS) ReadFile(name string) ([]byte, error) {
	dir, err := linux.Open(int(root), path.Dir(name), unix.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	return durable.ReadFile(dir, path.Base(name), disk.MaxSmallFile)
}
