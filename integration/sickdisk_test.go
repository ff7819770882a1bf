package integration

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/loopdisk"
	"github.com/tierfs/tierfs/tier/tiertest"
)

// sickAt makes the test binary serve a disk that can fail. Its argument is the disk's directory.
const sickAt = "TIERFS_TEST_SICK_DISK"

// runSick serves a disk image. A line on stdin makes all requests fail, or succeed again.
func runSick(dir string) {
	var sick atomic.Bool
	do := func(_ loopdisk.Request, work func() error) error {
		if sick.Load() {
			return unix.EIO
		}
		return work()
	}
	image, err := os.OpenFile(filepath.Join(dir, "image"), os.O_RDWR, 0)
	if err == nil {
		err = loopdisk.Serve(image, filepath.Join(dir, "view"), do, func() {
			fmt.Println("ready")
			go func() { // ends with the process
				for word := ""; ; {
					if _, err := fmt.Scan(&word); err != nil {
						return
					}
					sick.Store(word == "sick")
					fmt.Println(word)
				}
			}()
		})
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// sickDisk mounts a disk that can fail, until the test ends. Its ext4 has no journal, so that it
// keeps working after the disk recovers.
func sickDisk(t *testing.T) *loopdisk.Disk {
	t.Helper()
	dir := t.TempDir()
	view, point := filepath.Join(dir, "view"), filepath.Join(dir, "disk")
	err := errors.Join(os.Mkdir(view, 0o700), os.Mkdir(point, 0o755),
		loopdisk.Format(t.Context(), filepath.Join(dir, "image"), 64<<20, "-O", "^has_journal"))
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), sickAt+"="+dir)
	d, err := loopdisk.Start(t.Context(), cmd, view, point, "errors=continue")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	})
	return d
}

// cachedOn are two evicted partitions of large segments, and a cache on a disk.
func cachedOn(t *testing.T, disk string) (p *plain, known, fresh []string) {
	t.Helper()
	settings := fmt.Sprintf("[cache]\npath = %q\nchunk_size = \"1 MiB\"\nsize_percent = 100\n", filepath.Join(disk, "cache"))
	p = newPlain(t, fsStore(t), settings, "large", "larger")
	p.mount()
	p.evict()
	return p, p.segmentsIn("large"), p.segmentsIn("larger")
}

// TestFullCacheDisk completely fills the cache's disk. The cache releases its space and reads
// bypass it, also in a mount that starts on the full disk. The cache is used again once there is
// free space.
func TestFullCacheDisk(t *testing.T) {
	t.Parallel()
	disk := tiertest.Disk(t, 64<<20, 5)
	p, known, fresh := cachedOn(t, disk)
	fill := filepath.Join(disk, "fill")
	for range 2 {
		p.warm(known[0])
		p.must(tiertest.Eat(fill))
		p.eventually("the cache gives way", func() bool {
			var st unix.Statfs_t
			p.must(unix.Statfs(disk, &st))
			return st.Bavail >= st.Blocks/32 || p.status().Cache.Chunks == 0
		})
		p.whole(known[0])
		p.must(os.Remove(fill))
	}
	if told := strings.Count(p.daemon.Log().Text(), "shrinking the cache"); told == 0 || told > 2 {
		t.Errorf("it was told %d times", told)
	}
	p.must(tiertest.Eat(fill))
	p.stop()
	p.mount()
	p.whole(known[1])
	p.must(os.Remove(fill))
	p.warm(fresh[0])
	if p.status().Cache.Degraded {
		t.Error("status says that the cache's disk fails")
	}
	p.stop()
}

// TestSickCacheDisk makes the cache's disk fail every request. Writes still appear to succeed,
// because they go to the page cache.
func TestSickCacheDisk(t *testing.T) {
	t.Parallel()
	disk := sickDisk(t)
	p, known, _ := cachedOn(t, disk.Point)
	p.warm(known[0])
	p.forgetDisk(disk.Point)
	logged := p.daemon.Log().Len()
	p.must(errors.Join(disk.Order("sick"), disk.Expect(p.ctx, "sick")))
	p.degrades(known[0], logged)
	p.whole(known[1])
	p.whole(known[0])
	p.must(errors.Join(disk.Order("well"), disk.Expect(p.ctx, "well")))
	p.eventually("it is tried again", func() bool {
		p.allWhole() // more than fits into memory
		return !p.status().Cache.Degraded
	})
	p.warm(known[0])
	if !strings.Contains(p.daemon.Log().Text(), "the cache disk has recovered") {
		t.Error("nobody said that it works again")
	}
	p.forgetDisk(disk.Point) // some of the writes during the failure were lost
	p.allWhole()
	p.stop()
}

// forgetDisk drops all files of a disk from the page cache.
func (p *plain) forgetDisk(point string) {
	p.t.Helper()
	dir, err := os.Open(point)
	p.must(err)
	defer dir.Close()
	if err := unix.Syncfs(int(dir.Fd())); err != nil {
		p.t.Logf("sync: %v", err) // reports the lost writes
	}
	p.must(filepath.WalkDir(point, func(path string, e fs.DirEntry, err error) error {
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

// gets is how many GETs there were.
func (p *plain) gets() float64 {
	p.t.Helper()
	return p.metric("tierfs_store_requests_total", "op", "get")
}

// warm reads a segment until no byte of it comes from the store.
func (p *plain) warm(name string) {
	p.t.Helper()
	p.eventually(name+" is cached", func() bool {
		before := p.gets()
		p.whole(name)
		return p.gets() == before
	})
}

// degrades reads a segment while the cache's disk fails, and checks that the failure is logged
// once. logged is the length of the log before the failure.
func (p *plain) degrades(name string, logged int) {
	p.t.Helper()
	bypassed := p.metric("tierfs_cache_bypassed_reads_total")
	p.whole(name)
	p.eventually("status says so", func() bool { return p.status().Cache.Degraded })
	if p.metric("tierfs_cache_bypassed_reads_total") == bypassed {
		p.t.Error("no read went past the cache")
	}
	if n := strings.Count(p.daemon.Log().Text()[logged:], "the cache disk is failing; reads bypass the cache"); n != 1 {
		p.t.Errorf("it was told %d times", n)
	}
	if out, err := p.daemon.Do(p.ctx, "status", p.source); err != nil || !strings.Contains(out, "its disk is failing") {
		p.t.Errorf("status says %s, %v", out, err)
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
	p.warm(known[0])
	p.stop()

	p.must(unix.Mount(disk, disk, "", unix.MS_BIND, ""))
	t.Cleanup(func() { p.must(unix.Unmount(disk, unix.MNT_DETACH)) })
	p.must(unix.Mount("", disk, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	logged := p.daemon.Log().Len()
	p.mount()
	p.whole(known[0])
	if n := p.metric("tierfs_cache_misses_total"); n != 0 {
		t.Errorf("%v reads of what is on the disk waited for the store", n)
	}
	p.degrades(known[1], logged)
	p.stop()

	text, err := os.ReadFile(p.daemon.Config())
	p.must(err)
	config := filepath.Join(t.TempDir(), "tierfs.toml")
	p.must(os.WriteFile(config, []byte(strings.ReplaceAll(string(text), "/yet/cache", "/another")), 0o600))
	p.refused([]string{"--config", config}, "cache.path", "read-only file system")
}
