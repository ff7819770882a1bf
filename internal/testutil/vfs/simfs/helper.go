package simfs

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/vfs"
)

// Helper does for a volume what the daemon's helper process does through the mount. Its methods are the
// [volume.Options] of those names.
type Helper struct {
	machine *Machine
	point   string
}

// Helper returns the helper for a mount point.
func (m *Machine) Helper(point string) Helper { return Helper{m, point} }

func (h Helper) files(owner vfs.User) vfs.Files {
	return h.machine.Files(Process{User: owner, Privileged: true})
}

// Flush syncs a file.
func (h Helper) Flush(_ context.Context, path string, _ uint64) error {
	return h.files(vfs.User{}).With(filepath.Join(h.point, path), os.O_RDONLY, vfs.File.Sync)
}

// Resize truncates a file.
func (h Helper) Resize(_ context.Context, path string, _ uint64, size int64) error {
	return h.files(vfs.User{}).Truncate(filepath.Join(h.point, path), size)
}

// WriteFile creates a file if necessary, and overwrites it unless content is nil.
func (h Helper) WriteFile(_ context.Context, path string, content []byte, like *unix.Stat_t) error {
	path = filepath.Join(h.point, path)
	info := vfs.InfoOf(like)
	files := h.files(info.Owner)

	err := files.With(path, os.O_RDONLY|os.O_CREATE|os.O_EXCL, func(vfs.File) error { return files.Chmod(path, info.Mode) })
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if content == nil {
		return nil
	}

	return files.With(path, os.O_WRONLY, func(f vfs.File) error {
		_, err := f.WriteAt(content, 0)
		return errors.Join(err, f.Truncate(int64(len(content))), f.Sync())
	})
}
