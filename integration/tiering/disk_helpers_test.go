//go:build system

package tiering

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/internal/testutil/tiertest"
)

const (
	placeSize = 1 << 30
	// littleSpace is the free space on a nearly full disk or quota. It is more than the broker
	// writes during the test.
	littleSpace = 24 << 20
)

// place is a disk that contains only a broker's data directory.
type place struct {
	root  string // of the rig
	disk  string // mount point
	data  string // the backing directory on the disk
	kind  disktest.Kind
	quota bool
	fills int // number of leaveOnly calls
}

func newPlace(t *testing.T, c combination) *place {
	t.Helper()
	return newPlaceOf(t, c.kind, placeSize, c.space == underQuota)
}

func newPlaceOf(t *testing.T, kind disktest.Kind, size int64, quota bool) *place {
	t.Helper()
	p := &place{root: t.TempDir(), kind: kind, quota: quota}
	options := ""
	if p.quota && kind == disktest.XFS {
		if _, err := os.Stat("/proc/fs/xfs/xqmstat"); err != nil {
			t.Skip("this kernel has no quotas for XFS")
		}
		options = "prjquota"
	}
	p.disk = disktest.Mount(t, kind, size, options)
	p.data = filepath.Join(p.disk, "data")
	if kind == disktest.Btrfs {
		disktest.Run(t, "btrfs", "subvolume", "create", p.data)
	} else if err := os.Mkdir(p.data, 0o755); err != nil {
		t.Fatal(err)
	}
	p.startQuota(t)
	view := filepath.Join(p.root, "data")
	if err := os.Mkdir(view, 0o755); err != nil {
		t.Fatal(err)
	}
	disktest.Run(t, "mount", "--bind", p.data, view)
	t.Cleanup(func() { disktest.Unmount(t, view) })
	return p
}

func (p *place) startQuota(t *testing.T) {
	t.Helper()
	switch {
	case !p.quota:
	case p.kind == disktest.Btrfs:
		disktest.Run(t, "btrfs", "quota", "enable", p.disk)
	default:
		disktest.Run(t, "xfs_quota", "-x", "-c", "project -s -p "+p.data+" 1", p.disk)
	}
}

// limit sets the quota in bytes, 0 for none.
func (p *place) limit(t *testing.T, bytes int64) {
	t.Helper()
	if p.kind == disktest.Btrfs {
		size := fmt.Sprint(bytes)
		if bytes == 0 {
			size = "none"
		}
		disktest.Run(t, "btrfs", "qgroup", "limit", size, p.data)
		return
	}
	disktest.Run(t, "xfs_quota", "-x", "-c", fmt.Sprintf("limit -p bhard=%d 1", bytes), p.disk)
}

// take reduces the broker's free space to the given level.
func (p *place) take(t *testing.T, space string) {
	t.Helper()
	if err := syncDisk(p.disk); err != nil { // the kernel may not have allocated all blocks yet
		t.Fatal(err)
	}
	fill := filepath.Join(p.disk, "fill")
	switch space {
	case nearlyFull:
		if err := leave(fill, littleSpace); err != nil {
			t.Fatal(err)
		}
	case full:
		if err := leave(fill, 0); err != nil {
			t.Fatal(err)
		}
		// XFS may already be too full for another file.
		if err := tiertest.Fill(fill + "-rest"); err != nil && !errors.Is(err, unix.ENOSPC) {
			t.Fatal(err)
		}
	case underQuota:
		p.limit(t, p.charged(t)+littleSpace)
	}
}

// charged returns the number of bytes that count against the quota. The disk must be synced. btrfs
// also charges for metadata, of which the reserve of tierfs has 16 MiB, and which stat(2) omits.
func (p *place) charged(t *testing.T) (bytes int64) {
	t.Helper()
	if p.kind != disktest.Btrfs {
		bytes, err := daemon.DiskUsage(p.data)
		if err != nil {
			t.Fatal(err)
		}
		return bytes
	}
	out, err := exec.CommandContext(t.Context(), "btrfs", "qgroup", "show", "--raw", "-f", p.data).Output()
	if err == nil {
		var qgroup string
		lines := strings.Split(strings.TrimSpace(string(out)), "\n")
		_, err = fmt.Sscan(lines[len(lines)-1], &qgroup, &bytes)
	}
	if err != nil {
		t.Fatalf("btrfs qgroup show: %v: %s", err, out)
	}
	return bytes
}

// leaveOnly fills the disk until only free bytes remain. The filler files accumulate until
// freeSpace.
func (p *place) leaveOnly(t *testing.T, free int64) {
	t.Helper()
	if err := syncDisk(p.disk); err != nil {
		t.Fatal(err)
	}
	p.fills++
	fill := filepath.Join(p.disk, fmt.Sprint("fill-", p.fills))
	var st unix.Statfs_t
	err := unix.Statfs(p.disk, &st)
	switch has := int64(st.Bavail) * st.Bsize; {
	case err != nil:
	case free == 0:
		err = tiertest.Fill(fill)
	case has > free:
		err = leave(fill, free)
	}
	if err != nil && !errors.Is(err, unix.ENOSPC) {
		t.Fatal(err)
	}
}

// leave creates a file that fills its disk except for the given number of bytes.
func leave(path string, bytes int64) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	var st unix.Statfs_t
	if err := unix.Fstatfs(int(f.Fd()), &st); err != nil {
		return err
	}
	size := int64(st.Bavail)*st.Bsize - bytes
	// btrfs overstates its free space
	for err = unix.ENOSPC; err == unix.ENOSPC && size > 0; size -= 4 << 20 {
		err = unix.Fallocate(int(f.Fd()), 0, 0, size)
	}
	return err
}

func syncDisk(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	return unix.Syncfs(int(dir.Fd()))
}

func (p *place) freeSpace(t *testing.T) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(p.disk, "fill*"))
	for _, file := range files {
		err = errors.Join(err, os.Remove(file))
	}
	if err != nil {
		t.Fatal(err)
	}
	if p.quota {
		p.limit(t, 0)
	}
}
