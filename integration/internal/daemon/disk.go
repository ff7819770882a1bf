package daemon

import (
	"errors"
	"io/fs"
	"path/filepath"
	"syscall"
)

// DiskUsage returns the bytes allocated to all regular files below dir, counting each inode once,
// like `du`. It skips files that are deleted concurrently.
func DiskUsage(dir string) (int64, error) {
	var total int64
	seen := map[[2]uint64]bool{}
	err := filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			var info fs.FileInfo
			if info, err = e.Info(); err == nil {
				st := info.Sys().(*syscall.Stat_t)
				if id := [2]uint64{st.Dev, st.Ino}; !seen[id] {
					seen[id] = true
					total += st.Blocks * 512
				}
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	return total, err
}
