//go:build nightly

package coldread

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/testutil/tiertest"
)

// TestFullCacheDisk completely fills the cache's disk. The cache releases its space and reads
// bypass it, also in a mount that starts on the full disk. The cache is used again once there is
// free space.
func TestFullCacheDisk(t *testing.T) {
	t.Parallel()
	disk := tiertest.Disk(t, 64<<20, 5)
	p, known, fresh := cachedOn(t, disk)
	fill := filepath.Join(disk, "fill")
	for range 2 {
		warm(p, known[0])
		p.Must(tiertest.Fill(fill))
		p.Eventually("the cache gives way", func() bool {
			var st unix.Statfs_t
			p.Must(unix.Statfs(disk, &st))
			return st.Bavail >= st.Blocks/32 || p.Status().Cache.Chunks == 0
		})
		p.VerifySegment(known[0])
		p.Must(os.Remove(fill))
	}
	if logged := strings.Count(p.Daemon.Log().Text(), "shrinking the cache"); logged == 0 || logged > 2 {
		t.Errorf("it was told %d times", logged)
	}
	p.Must(tiertest.Fill(fill))
	p.Stop()
	p.Mount()
	p.VerifySegment(known[1])
	p.Must(os.Remove(fill))
	warm(p, fresh[0])
	if p.Status().Cache.Degraded {
		t.Error("status says that the cache's disk fails")
	}
	p.Stop()
}

// TestSickCacheDisk makes the cache's disk fail every request. Writes still appear to succeed,
// because they go to the page cache.
func TestSickCacheDisk(t *testing.T) {
	t.Parallel()
	disk := fixture.FailingDisk(t)
	p, known, _ := cachedOn(t, disk.Point)
	warm(p, known[0])
	dropDiskPages(p, disk.Point)
	logged := p.Daemon.Log().Len()
	p.Must(disk.Fail(p.Ctx))
	checkDegraded(p, known[0], logged)
	p.VerifySegment(known[1])
	p.VerifySegment(known[0])
	p.Must(disk.Recover(p.Ctx))
	p.Eventually("it is tried again", func() bool {
		p.VerifyAll() // more than fits into memory
		return !p.Status().Cache.Degraded
	})
	warm(p, known[0])
	if !strings.Contains(p.Daemon.Log().Text(), "the cache disk has recovered") {
		t.Error("the recovery of the cache disk was not logged")
	}
	dropDiskPages(p, disk.Point) // some of the writes during the failure were lost
	p.VerifyAll()
	p.Stop()
}

// dropDiskPages drops all files of a disk from the page cache.
func dropDiskPages(p *fixture.Plain, point string) {
	p.T.Helper()
	dir, err := os.Open(point)
	p.Must(err)
	defer dir.Close()
	if err := unix.Syncfs(int(dir.Fd())); err != nil {
		p.T.Logf("sync: %v", err) // reports the lost writes
	}
	p.Must(filepath.WalkDir(point, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		f, err := os.Open(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			return err
		}
		return errors.Join(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
	}))
}

// checkDegraded reads a segment while the cache's disk fails, and checks that the failure is logged
// once. logged is the length of the log before the failure.
func checkDegraded(p *fixture.Plain, name string, logged int) {
	p.T.Helper()
	bypassed := p.Metric("tierfs_cache_bypassed_reads_total")
	p.VerifySegment(name)
	p.Eventually("status says so", func() bool { return p.Status().Cache.Degraded })
	if p.Metric("tierfs_cache_bypassed_reads_total") == bypassed {
		p.T.Error("no read went past the cache")
	}
	if n := strings.Count(p.Daemon.Log().Text()[logged:], "the cache disk is failing; reads bypass the cache"); n != 1 {
		p.T.Errorf("it was told %d times", n)
	}
	if out, err := p.Daemon.Do(p.Ctx, "status", p.BackingDir); err != nil || !strings.Contains(out, "its disk is failing") {
		p.T.Errorf("status says %s, %v", out, err)
	}
}

// TestCachePath uses cache directories that do not exist yet, cannot be created, or are not
// writable.
func TestCachePath(t *testing.T) {
	t.Parallel()
	disk := t.TempDir()
	p, known, _ := cachedOn(t, filepath.Join(disk, "not", "there", "yet"))
	if info, err := os.Stat(filepath.Join(disk, "not/there/yet/cache")); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("the cache's directory: %v, %v", info, err)
	}
	warm(p, known[0])
	p.Stop()

	p.Must(unix.Mount(disk, disk, "", unix.MS_BIND, ""))
	t.Cleanup(func() { p.Must(unix.Unmount(disk, unix.MNT_DETACH)) })
	p.Must(unix.Mount("", disk, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	logged := p.Daemon.Log().Len()
	p.Mount()
	p.VerifySegment(known[0])
	if n := p.Metric("tierfs_cache_misses_total"); n != 0 {
		t.Errorf("%v reads of what is on the disk waited for the store", n)
	}
	checkDegraded(p, known[1], logged)
	p.Stop()

	text, err := os.ReadFile(p.Daemon.Config())
	p.Must(err)
	config := filepath.Join(t.TempDir(), "tierfs.toml")
	p.Must(os.WriteFile(config, []byte(strings.ReplaceAll(string(text), "/yet/cache", "/another")), 0o600))
	p.Refused([]string{"--config", config}, "cache.path", "read-only file system")
}
