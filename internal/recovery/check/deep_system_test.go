//go:build system

package check

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/testutil/tiertest"
)

// The data that a check reads does not stay in the page cache.
func TestDeepCheckLeavesNoPages(t *testing.T) {
	d := newDeepChecked(t)
	disk := tiertest.SmallDisk(t, 0)
	path := filepath.Join(disk, segment.FormatBaseOffset(d.starts[2])+".log")
	d.do(os.WriteFile(path, d.logs[2], 0o600))
	f, err := os.Open(path)
	d.do(err)
	defer f.Close()
	d.do(f.Sync())
	fd := int(f.Fd())
	d.do(unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED))
	dir, err := unix.Open(disk, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	d.do(err)
	defer unix.Close(dir)
	c, in := &checker{Options: Options{Deep: true, Rules: d.rules()}}, &directory{path: "orders-0"}
	d.do(c.deepLocal(t.Context(), dir, in, d.starts[2]))
	if len(in.findings) > 0 {
		t.Errorf("found %+v", in.findings)
	}
	var st unix.Cachestat_t
	d.do(unix.Cachestat(uint(fd), &unix.CachestatRange{}, &st, 0))
	if st.Cache != 0 {
		t.Errorf("%d pages stay in memory", st.Cache)
	}
}
