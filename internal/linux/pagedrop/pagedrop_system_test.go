//go:build system

package pagedrop

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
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
				d.Wrote(must(linux.HandleAt(int(f.Fd()), "")), int64(i*size), must(f.Write(make([]byte, size))))
			}
		}
		wait.Eventually(t, "the files to fit the budget", func() bool {
			var sum int64
			for _, f := range all {
				sum += must(linux.CachedBytes(int(f.Fd())))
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

	start(t, dir, 0).Wrote(must(linux.HandleAt(int(f.Fd()), "")), 0, must(f.Write(make([]byte, 4<<20))))
	wait.Eventually(t, "the pages to be dropped", func() bool { return must(linux.CachedBytes(int(f.Fd()))) == 0 })
	must(0, os.Remove(filler))
	later := must(os.Open(path))
	defer later.Close()
	if later.Sync() == nil || f.Sync() == nil {
		t.Error("an fsync succeeded although the data was lost")
	}
}
