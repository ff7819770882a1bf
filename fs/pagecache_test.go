//go:build system

package fs

import (
	"bytes"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// Data that is written without an fsync, or read from the disk, does not stay cached in the backing
// file. The test does not check the mount's pages, which the kernel may reclaim at any time.
func TestDataIsCachedOnce(t *testing.T) {
	const size, budget = 40<<20 + 100, 4 << 20
	for mode, writeback := range map[string]bool{"through": false, "writeback": true} {
		t.Run(mode, func(t *testing.T) {
			m := mountTest(t, func(c *mountConfig) {
				c.disk = disktest.Mount(t, disktest.Ext4, disktest.Smallest, "")
				c.writeback, c.fs.PageCache = writeback, pageCacheFor(budget)
			})
			cached := func(path string) int64 {
				fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
				check(t, err)
				defer unix.Close(fd)
				n, err := linux.CachedBytes(fd)
				check(t, err)
				return n
			}
			wantOnce := func(after string) {
				wait.Eventually(t, "the backing pages to be dropped after "+after, func() bool { return cached(m.backing("log")) <= 2*budget })
			}
			want := pattern(size, 1)
			check(t, os.WriteFile(m.path("log"), want, 0o644))
			wantOnce("the write")
			dropPages(t, m.path("log"))
			got, err := os.ReadFile(m.path("log"))
			check(t, err)
			if !bytes.Equal(got, want) {
				t.Error("the file has other bytes than were written")
			}
			wantOnce("the read")
		})
	}
}
