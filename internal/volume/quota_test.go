//go:build system

package volume

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// quotaWorld returns a volume under a 100 MB quota that statfs does not report, with a limit of 8
// MiB on dirty pages.
func quotaWorld(t *testing.T) *dirtyPagesWorld {
	disk := disktest.Mount(t, disktest.Btrfs, 2*disktest.Smallest, "")
	backingDir := filepath.Join(disk, "source")
	disktest.Run(t, "btrfs", "quota", "enable", disk)
	disktest.Run(t, "btrfs", "subvolume", "create", backingDir)
	disktest.Run(t, "btrfs", "qgroup", "limit", "100m", backingDir)
	w := &dirtyPagesWorld{fullWorld: newFullWorldOn(t, backingDir, 8, 1, 1, 2), fullEvents: make(chan bool, 100)}
	w.tune = func(o *Options) { o.Writeback, o.DirtyCap = true, 8<<20 }
	w.start()
	return w
}

// exhaustQuota uses up the quota with a file, whose path it returns, and then writes back as many
// dirty pages as the kernel may have.
func exhaustQuota(t *testing.T, w *dirtyPagesWorld) (ballast string) {
	ballast = filepath.Join(w.path, "ballast")
	f, err := os.Create(ballast)
	w.do(err)
	for b := make([]byte, 1<<20); err == nil; {
		if _, err = f.Write(b); err == nil {
			err = f.Sync()
		}
	}
	w.do(f.Close())
	if !errors.Is(err, unix.EDQUOT) {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), wait.Timeout())
	defer cancel()
	for range 8 {
		b, off := w.accept(1 << 20)
		w.do(w.write(ctx, b, off, func() {}))
		w.do(unix.Fsync(w.fd))
	}
	return ballast
}

// TestStartupAfterQuotaIsRaised checks that a broker may start as soon as an exhausted quota is
// raised, without waiting for the next periodic check of the free space.
func TestStartupAfterQuotaIsRaised(t *testing.T) {
	w := quotaWorld(t)
	exhaustQuota(t, w)
	if need, has := w.v.Disk.Reserve.SpaceForStartup(); has >= need || !w.v.Disk.Reserve.Full() {
		t.Fatalf("with an exhausted quota, a startup needs %d bytes and has %d; full: %v", need, has, w.v.Disk.Reserve.Full())
	}
	disktest.Run(t, "btrfs", "qgroup", "limit", "200m", w.path)
	if need, has := w.v.Disk.Reserve.SpaceForStartup(); has < need || w.v.Disk.Reserve.Full() {
		t.Errorf("with a raised quota, a startup needs %d bytes and has %d; full: %v", need, has, w.v.Disk.Reserve.Full())
	}
}

// TestWritebackUnderQuota checks that dirty pages can still be written back when a quota is used
// up, that the volume is then full, and that it stops being full when the quota has free space
// again.
func TestWritebackUnderQuota(t *testing.T) {
	w := quotaWorld(t)
	if got := w.v.Disk.Reserve.ForWriteback(); got != 10<<20 {
		t.Fatalf("a reserve of %d bytes", got)
	}
	ballast := exhaustQuota(t, w)
	w.wantAll()
	if !w.v.Disk.Reserve.Full() || w.v.Disk.Reserve.WhyFull() != unix.EDQUOT {
		t.Errorf("full: %v, %v", w.v.Disk.Reserve.Full(), w.v.Disk.Reserve.WhyFull())
	}
	w.v.Disk.Reserve.Resize()
	if !w.v.Disk.Reserve.Full() {
		t.Error("the disk does not count as full")
	}
	w.do(w.evict("t-0", w.starts[1])) // an eviction, which frees space, still works
	w.do(os.Remove(ballast))
	// only this file system, because those of other tests may be frozen
	disktest.Run(t, "sync", "-f", filepath.Dir(ballast))
	w.v.Disk.Reserve.Resize()
	if w.v.Disk.Reserve.Full() || w.v.Disk.Reserve.ForWriteback() != 10<<20 {
		t.Errorf("with free space: full: %v, reserve %d", w.v.Disk.Reserve.Full(), w.v.Disk.Reserve.ForWriteback())
	}
	w.wantAll()
}
