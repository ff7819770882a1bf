//go:build nightly

package volume

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/internal/testutil/tiertest"
)

// fillMetadata uses up a disk's space for names and inodes, which btrfs keeps separate from the
// space for data.
func fillMetadata(t *testing.T, path string) {
	t.Helper()
	for i := 0; ; i++ {
		name := fmt.Sprintf("%s-%d", path, i)
		f, err := os.Create(name)
		if err == nil {
			err = errors.Join(unix.Fsetxattr(int(f.Fd()), "trusted.x", make([]byte, 15000), 0), f.Close())
		}
		if errors.Is(err, unix.ENOSPC) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// On a completely full disk of every file system type, a broker can unlink and rename uploaded
// segments and remove their directory, even while it has the segments open.
func TestFullDisksTakeDeletions(t *testing.T) {
	disktest.Each(t, disktest.Smallest, func(t *testing.T, kind disktest.Kind, path string) {
		w := newFullWorldOn(t, path, 8, 80, 10, 2)
		w.do(tiertest.Fill(filepath.Join(path, "fill")))
		if kind == disktest.Btrfs {
			fillMetadata(t, filepath.Join(path, "names"))
		}
		d := w.dir("t-0")
		for i, start := range w.starts {
			if i%2 == 0 {
				w.segment("t-0", start).File.Opened(true)
			}
			if i%8 == 0 {
				w.do(w.v.Namespace.Rename(d, name(start), d, name(start)+".deleted", 0))
				w.do(w.v.Namespace.Unlink(d, name(start)+".deleted"))
				continue
			}
			w.do(w.v.Namespace.Unlink(d, name(start)))
		}
		w.empty("t-0")
		w.do(w.v.Namespace.Rmdir(w.dir("."), "t-0"))
	})
}
