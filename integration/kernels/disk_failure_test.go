//go:build ci

package kernels

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// onEachDisk runs a test on a mount of each file system, in each write mode.
func onEachDisk(t *testing.T, test func(t *testing.T, d *loopDisk, m *mount)) {
	for _, kind := range disktest.Kinds() {
		for _, writes := range []string{"through", "writeback"} {
			t.Run(string(kind)+"-"+writes, func(t *testing.T) {
				t.Parallel()
				d := newLoopDisk(t, kind)
				test(t, d, mountOn(t, filepath.Join(d.point, "kafka"), writes))
			})
		}
	}
}

// expectDisk checks that the status has one of the two errors of a disk, and not the other.
func (m *mount) expectDisk(want string) {
	m.t.Helper()
	s := m.status()
	var codes []string
	for _, p := range s.Problems {
		codes = append(codes, p.Code)
	}
	for code, field := range map[string]bool{"disk-failed": s.Disk.Failure != "", "disk-full": s.Disk.Full} {
		if slices.Contains(codes, code) != (code == want) || field != (code == want) {
			m.t.Fatalf("want %q, got the problems %v and %+v", want, codes, s.Disk)
		}
	}
}

// TestFailedDisk makes every request of the device fail. The status reports that after the broker's
// first error.
func TestFailedDisk(t *testing.T) {
	onEachDisk(t, func(t *testing.T, d *loopDisk, m *mount) {
		log, err := os.Create(m.path("log"))
		check(t, err)
		defer log.Close()
		check(t, log.Sync())
		m.expectDisk("")

		d.fail()
		_, err = log.WriteString("record")
		if err = errors.Join(err, log.Sync()); err == nil {
			t.Fatal("the disk still works")
		}
		m.expectDisk("disk-failed")
	})
}

// TestFailedFileSystem lets the file system notice the failure, while the broker is idle.
func TestFailedFileSystem(t *testing.T) {
	onEachDisk(t, func(t *testing.T, d *loopDisk, m *mount) {
		other, err := os.Create(filepath.Join(d.point, "other"))
		check(t, err)
		defer other.Close()

		d.fail()
		for range 2 { // ext4 becomes read-only at the first change after its journal has failed
			_ = other.Chmod(0o600)
			_ = unix.Syncfs(int(other.Fd()))
		}
		m.expectDisk("disk-failed")
	})
}

// TestFullDiskHasNotFailed writes through the mount until the disk is full.
func TestFullDiskHasNotFailed(t *testing.T) {
	onEachDisk(t, func(t *testing.T, d *loopDisk, m *mount) {
		other, err := os.Create(filepath.Join(d.point, "other"))
		check(t, err)
		defer other.Close()
		check(t, unix.Fallocate(int(other.Fd()), 0, 0, m.status().Disk.Available-16<<20))

		if err := appendInParts(m.path("log"), make([]byte, 64<<20)); !errors.Is(err, unix.ENOSPC) {
			t.Fatalf("got %v", err)
		}
		m.expectDisk("disk-full")
	})
}
