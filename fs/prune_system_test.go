//go:build system

package fs

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// A scan of very many files leaves the daemon with few nodes, and open files keep theirs.
func TestPruneInKernel(t *testing.T) {
	const files, most = 2000, 200
	m := mountTest(t, func(c *mountConfig) {
		c.prepare = func(src string) {
			for i := range files {
				check(t, os.WriteFile(filepath.Join(src, fmt.Sprint("f", i)), []byte("bytes"), 0o644))
			}
		}
	})
	if m.server.device.PruneNotify(nil) == fuse.EINVAL {
		t.Skip("needs Linux 6.18")
	}
	table := m.server.fs.inodes
	table.mu.Lock()
	table.unopened.limit = most
	table.mu.Unlock()
	open, err := os.Open(filepath.Join(m.mnt, "f0"))
	check(t, err)
	defer open.Close()
	for range 2 { // the second time they are looked up again
		for i := range files {
			if info, err := os.Stat(filepath.Join(m.mnt, fmt.Sprint("f", i))); err != nil || info.Size() != 5 {
				t.Fatal(info, err)
			}
		}
		wait.Eventually(t, "the kernel to forget inodes", func() bool { return table.size() <= most+10 })
	}
	b := make([]byte, 5)
	if _, err := open.ReadAt(b, 0); err != nil || string(b) != "bytes" {
		t.Errorf("read %q, %v", b, err)
	}
}
