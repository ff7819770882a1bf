package pagedrop

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func options(root int, budget int64) Options {
	return Options{Root: root, Budget: func() int64 { return budget }, WroteBack: func(time.Duration) {}}
}

// start runs a Dropper for the file system of dir until the test ends.
func start(t *testing.T, dir string, budget int64) *Dropper {
	root := must(os.Open(dir))
	d, stop := New(options(int(root.Fd()), budget)), make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() { d.Run(stop) })
	t.Cleanup(func() {
		close(stop)
		running.Wait()
		root.Close()
	})
	return d
}

// Many files get small appends and no fsync. They share the budget.
func TestManySmallFiles(t *testing.T) {
	const files, appends, size, budget = 300, 8, 10_001, 1 << 20
	disktest.Each(t, disktest.Smallest, func(t *testing.T, _ disktest.Kind, dir string) {
		d := start(t, dir, budget)
		var all []*os.File
		for i := range files {
			all = append(all, must(os.Create(filepath.Join(dir, fmt.Sprint(i)))))
			defer all[i].Close()
		}
		for i := range appends {
			for _, f := range all {
				d.Wrote(must(handle.At(int(f.Fd()), "")), int64(i*size), must(f.Write(make([]byte, size))))
			}
		}
		wait.Eventually(t, "the files to fit the budget", func() bool {
			var sum int64
			for _, f := range all {
				sum += must(sys.CachedBytes(int(f.Fd())))
			}
			return sum <= int64(budget+files*2*os.Getpagesize())
		})
	})
}

// A write-back that the Dropper has started fails. The next fsync must report that, even on a
// descriptor that is opened afterwards and when the disk works again.
func TestFsyncReportsFailedWriteback(t *testing.T) {
	host, dir := t.TempDir(), t.TempDir()
	image, filler, path := filepath.Join(host, "image"), filepath.Join(host, "filler"), filepath.Join(dir, "log")
	disktest.Run(t, "mount", "-t", "tmpfs", "-o", "size=8m", "tmpfs", host)
	t.Cleanup(func() { disktest.Unmount(t, host) })
	disktest.Run(t, "mkfs.ext4", "-q", "-O", "^has_journal", image, "32m")
	disktest.Attach(t, "mount", "-o", "loop,errors=continue", image, dir)
	t.Cleanup(func() { disktest.Unmount(t, dir) })
	f := must(os.Create(path))
	defer f.Close()
	if err := os.WriteFile(filler, make([]byte, 8<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("filling the image's file system: %v", err)
	}

	start(t, dir, 0).Wrote(must(handle.At(int(f.Fd()), "")), 0, must(f.Write(make([]byte, 4<<20))))
	wait.Eventually(t, "the pages to be dropped", func() bool { return must(sys.CachedBytes(int(f.Fd()))) == 0 })
	must(0, os.Remove(filler))
	later := must(os.Open(path))
	defer later.Close()
	if later.Sync() == nil || f.Sync() == nil {
		t.Error("an fsync succeeded although the data was lost")
	}
}

// The range to drop begins with a folio, and never includes a partial last page.
func TestWholePages(t *testing.T) {
	page := int64(os.Getpagesize())
	for _, c := range []struct{ off, end, start, n int64 }{
		{0, page - 1, 0, 0},
		{0, page, 0, page},
		{(folioPages + 1) * page, (folioPages+3)*page + 1, folioPages * page, 3 * page},
	} {
		if start, n := wholePages(c.off, c.end); start != c.start || n != c.n {
			t.Errorf("%+v: got %d bytes at %d", c, n, start)
		}
	}
}

// The largest regions are dropped first, and nothing is dropped within the budget.
func TestVictims(t *testing.T) {
	d, small, large := New(options(-1, 2*regionBytes)), handle.Handle{Bytes: "small"}, handle.Handle{Bytes: "large"}
	d.Wrote(small, 0, regionBytes/2)
	d.Wrote(large, 0, regionBytes)
	d.Read(large, 0, regionBytes)
	if victims := d.takeVictims(); victims != nil {
		t.Fatalf("victims within the budget: %v", victims)
	}
	d.Wrote(large, regionBytes, regionBytes-1)
	if victims := d.takeVictims(); len(victims) != 1 || victims[0].regionID != (regionID{large, 0}) {
		t.Fatalf("got the victims %v, want the first region of the large file", victims)
	}
}

// Only a filled region is written back early. Written regions stay for the backup.
func TestLifetimes(t *testing.T) {
	file := handle.Handle{Bytes: "log"}
	const keep = 80 * time.Second
	for name, c := range map[string]struct {
		access      func(*Dropper)
		keep, want  time.Duration
		writtenBack int
	}{
		"read":                    {func(d *Dropper) { d.Read(file, 0, regionBytes) }, keep, checkInterval, 0},
		"filled":                  {func(d *Dropper) { d.Wrote(file, 0, regionBytes) }, 0, checkInterval, 1},
		"partly filled":           {func(d *Dropper) { d.Wrote(file, 0, 100) }, 0, staleAfter, 0},
		"filled, with the backup": {func(d *Dropper) { d.Wrote(file, 0, regionBytes) }, keep, keep, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			opt := options(-1, 1<<30)
			opt.KeepWrites = c.keep
			d := New(opt)
			c.access(d)

			time.Sleep(c.want - time.Nanosecond)
			early := d.takeExpired()
			time.Sleep(time.Nanosecond)
			if due := d.takeExpired(); len(early) != 0 || len(due) != 1 || d.total != 0 || len(d.filled) != c.writtenBack {
				t.Errorf("%s: %d expired early, %d in time, and %d were written back", name, len(early), len(due), len(d.filled))
			}
		})
	}
}
