//go:build nightly

package kernels

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/metrics/status"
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

// TestFullDiskHasNotFailed lets another program take the disk's free space.
func TestFullDiskHasNotFailed(t *testing.T) {
	onEachDisk(t, func(t *testing.T, d *loopDisk, m *mount) {
		other, err := os.Create(filepath.Join(d.point, "other"))
		check(t, err)
		defer other.Close()

		// The file system and the reserve can free some space later, so each round takes that too.
		var size int64
		wait.Eventually(t, "the status reports a full disk", func() bool {
			for step := int64(16 << 20); step >= 64<<10; step /= 2 {
				for unix.Fallocate(int(other.Fd()), 0, size, step) == nil {
					size += step
				}
			}

			s := m.status()
			if s.Disk.Failure != "" {
				t.Fatalf("a full disk has failed: %s", s.Disk.Failure)
			}
			return slices.ContainsFunc(s.Problems, func(p status.Problem) bool { return p.Code == "disk-full" })
		})
		check(t, other.Truncate(0))
	})
}
