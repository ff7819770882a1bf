//go:build system

package fs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/tiertest"
	"github.com/tierfs/tierfs/metrics"
)

// The kernel sends many appends in few WRITEs, and after an fsync the backing file has all of them.
func TestWritebackCoalescesAppends(t *testing.T) {
	m := mountTest(t, withWriteback)
	f, err := os.OpenFile(m.path("log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	check(t, err)
	defer f.Close()
	const size, appends = 16384, 256 // 4 MiB
	var want []byte
	for i := range appends {
		want = append(want, pattern(size, byte(i))...)
		_, err := f.Write(want[len(want)-size:])
		check(t, err)
	}
	check(t, f.Sync())
	if n := m.count(metrics.OpWrite); n > appends/8 {
		t.Errorf("%d WRITEs for %d appends", n, appends)
	}
	backing, err := os.ReadFile(m.backing("log"))
	check(t, err)
	if !bytes.Equal(backing, want) {
		t.Error("the backing file differs")
	}
	if n := m.count(metrics.OpRead); n > 0 {
		t.Errorf("%d READs by a file that is only written", n)
	}
}

// A WRITE that the kernel sends after the file's mtime does not change the backing file's mtime.
func TestMtimeAfterWriteback(t *testing.T) {
	m := mountTest(t, withWriteback)
	f, err := os.Create(m.path("log"))
	check(t, err)
	defer f.Close()
	_, err = f.Write(pattern(1<<20, 1))
	check(t, errors.Join(err, f.Sync())) // sends the mtime too
	sent := stat(t, m.backing("log")).Mtim
	if now := stat(t, m.path("log")).Mtim; now != sent {
		t.Fatalf("the backing file has %v, the kernel's is %v", sent, now)
	}
	writes := m.count(metrics.OpWrite)
	time.Sleep(20 * time.Millisecond) // file times have the resolution of a clock tick
	_, err = f.Write(pattern(1<<20, 2))
	check(t, err)
	// sends the bytes, not the mtime
	check(t, unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE|unix.SYNC_FILE_RANGE_WAIT_AFTER))
	if m.count(metrics.OpWrite) == writes {
		t.Fatal("the kernel has sent nothing")
	}
	if got := stat(t, m.backing("log")).Mtim; got != sent {
		t.Errorf("the backing file has %v, the kernel has sent %v", got, sent)
	}
	check(t, f.Sync())
	if got, want := stat(t, m.backing("log")).Mtim, stat(t, m.path("log")).Mtim; got != want || got == sent {
		t.Errorf("the backing file has %v, the kernel's is %v", got, want)
	}
}

// A file that is made and written within one clock tick has the mtime of that tick, whenever the
// kernel sends the bytes.
func TestTimeOfNewFile(t *testing.T) {
	m := mountTest(t, withWriteback)
	met := 0
	for i := range 20 {
		name := fmt.Sprint("log", i)
		f, err := os.Create(m.path(name))
		check(t, err)
		made := stat(t, m.path(name)).Mtim
		_, err = f.Write(pattern(1000, 1))
		check(t, err)
		if stat(t, m.path(name)).Mtim == made {
			met++
		}
		time.Sleep(10 * time.Millisecond) // file times have the resolution of a clock tick
		check(t, f.Sync())
		if got, want := stat(t, m.backing(name)).Mtim, stat(t, m.path(name)).Mtim; got != want {
			t.Errorf("the backing file has %v, the kernel's is %v", got, want)
		}
		check(t, f.Close())
	}
	if met == 0 {
		t.Error("no write was in the tick of its file")
	}
}

const (
	// smallCap is the dirty page limit in bytes.
	smallCap = 2 << 20
	// maxAccepted is how many bytes the kernel may actually accept. It checks its limit only after
	// a thread has written for some milliseconds at the speed that it assumes for a new device,
	// which adds 2 MiB. A write beyond the reserve would wait for free space forever.
	maxAccepted = 4 * smallCap

	fullChild = "full"
)

// When the backing disk fills up, write(2) soon fails with ENOSPC, and every byte that it accepted
// before is in the files.
func TestFullDiskWithWriteback(t *testing.T) {
	disk := tiertest.Disk(t, 64<<20, 0)
	m := mountTest(t, withWriteback, func(c *mountConfig) {
		c.disk, c.options.DirtyCap, c.fs.MaxDirty = disk, maxAccepted, smallCap
	})
	if m.volume.Disk.Reserve.ForWriteback() < maxAccepted {
		t.Fatalf("a reserve of %d bytes", m.volume.Disk.Reserve.ForWriteback())
	}
	log := m.path("t-0/00000000000000000000.log")
	check(t, os.Mkdir(filepath.Dir(log), 0o777))
	out, err := child(fullChild, log, filepath.Join(disk, "ballast")).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	t.Logf("%s", out)
	if !m.volume.Disk.Reserve.Full() {
		t.Error("the volume is not full")
	}
	check(t, os.Remove(filepath.Join(disk, "ballast")))
	m.volume.Disk.Reserve.Resize()
	if m.volume.Disk.Reserve.Full() || m.volume.Disk.Reserve.ForWriteback() < maxAccepted {
		t.Errorf("there is free space, but full %v, reserve %d", m.volume.Disk.Reserve.Full(), m.volume.Disk.Reserve.ForWriteback())
	}
	out, err = child("append", log).CombinedOutput()
	if err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

// fillChild writes until write(2) fails, and then checks all that it has written.
func fillChild(args []string) error {
	runtime.LockOSThread() // each thread may go beyond the kernel's limit
	log, ballast := args[0], args[1]
	f, err := os.OpenFile(log, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	if err := tiertest.Fill(ballast); err != nil {
		return err
	}
	var want []byte
	for i := 0; ; i++ {
		more := pattern(16384, byte(i))
		// so that the notification reaches the kernel before the reserve is used up, also on a busy
		// machine
		time.Sleep(5 * time.Millisecond)
		n, err := f.Write(more)
		want = append(want, more[:n]...)
		if errors.Is(err, unix.ENOSPC) {
			break
		}
		if err != nil || len(want) > maxAccepted {
			return fmt.Errorf("after %d bytes: %w", len(want), err)
		}
	}
	if _, err := os.Create(log + ".new"); !errors.Is(err, unix.ENOSPC) {
		return fmt.Errorf("create: %w", err)
	}
	if err := f.Sync(); !errors.Is(err, unix.ENOSPC) {
		return fmt.Errorf("first fsync: %w", err)
	}
	if err := f.Sync(); err != nil { // the error is returned once
		return fmt.Errorf("second fsync: %w", err)
	}
	if _, err := f.Stat(); err != nil {
		return err
	}
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		return err
	}
	got := make([]byte, len(want)+1)
	n, err := f.ReadAt(got, 0)
	if err != io.EOF || !bytes.Equal(got[:n], want) {
		return fmt.Errorf("%d bytes of %d, right %v: %w", n, len(want), bytes.Equal(got[:n], want[:min(n, len(want))]), err)
	}
	fmt.Printf("%d bytes were accepted by a full disk, all are there\n", len(want))
	return nil
}

func appendChild(args []string) error {
	f, err := os.OpenFile(args[0], os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	for range 10 {
		if _, err := f.Write(make([]byte, 16384)); err != nil {
			return err
		}
	}
	return errors.Join(f.Sync(), f.Close())
}

// The dirty page limit is set again when it has drifted, as it does when memory usage changes.
func TestDirtyLimitIsMaintained(t *testing.T) {
	const limit = 8 << 20
	m := mountTest(t, withWriteback, func(c *mountConfig) { c.options.DirtyCap, c.fs.MaxDirty = limit, limit })
	kept := m.server.limit
	check(t, dirtyLimit{device: kept.device, maxBytes: 4 * limit, headroom: kept.headroom}.set())
	ticks := make(chan time.Time)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		m.server.maintainLimit(ticks)
	}()
	for range 2 { // the second tick is taken when the first one was handled
		ticks <- time.Now()
	}
	for _, name := range []string{"max_bytes", "min_bytes"} {
		text, err := os.ReadFile(kept.file(name))
		check(t, err)
		now, err := strconv.Atoi(strings.TrimSpace(string(text)))
		check(t, err)
		if now < limit*15/16 || now > limit*17/16 {
			t.Errorf("%s: %d bytes instead of %d", name, now, limit)
		}
	}
	m.close()
	<-stopped
}

// Only segments make a partition active, and only once, however often they roll.
func TestActivePartitions(t *testing.T) {
	m := mountTest(t, withWriteback)
	for _, name := range []string{
		"a-0/00000000000000000000.log", "a-0/00000000000000000007.log", "a-1/00000000000000000000.log", "a-2/00000000000000000000.index",
	} {
		check(t, os.MkdirAll(filepath.Dir(m.path(name)), 0o777))
		check(t, os.WriteFile(m.path(name), pattern(5000, 1), 0o644))
	}
	if got := m.server.fs.writeback.activity.partitions(); got != 2 {
		t.Errorf("%d active partitions, want 2", got)
	}
}
