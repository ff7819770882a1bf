//go:build system

package fs

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// A mount can cover its own backing directory.
func TestMountOverBackingDir(t *testing.T) {
	m := mountTest(t, func(c *mountConfig) {
		c.over = true
		c.prepare = func(src string) { check(t, os.WriteFile(src+"/old", []byte("old"), 0o644)) }
	})
	check(t, os.WriteFile(m.path("new"), []byte("new"), 0o644))
	check(t, os.Mkdir(m.path("dir"), 0o755))
	check(t, os.Rename(m.path("new"), m.path("dir", "new")))
	if got := m.sh("cat old dir/new && ls -A"); got != "oldnewdir\nold" {
		t.Errorf("got %q", got)
	}
	check(t, m.unmountAlone())
	m.server.Wait()
	if got, err := os.ReadFile(m.backingDir + "/dir/new"); string(got) != "new" || err != nil {
		t.Errorf("in the source: %q, %v", got, err)
	}
	if _, err := os.Lstat(m.backingDir + "/.tierfs"); err != nil {
		t.Error(err)
	}
}

// With a file open, Unmount fails with EBUSY and the mount keeps serving. Afterwards Unmount
// succeeds, even twice.
func TestUnmountBusy(t *testing.T) {
	m := mountTest(t)
	f, err := os.Create(m.path("file"))
	check(t, err)
	wantErrno(t, "unmount", m.server.Unmount(), unix.EBUSY)
	_, err = f.WriteString("still served")
	check(t, err)
	check(t, f.Close())
	check(t, m.unmountAlone())
	m.server.Wait()
	check(t, m.unmountAlone())
}

// Unmount waits briefly for processes that are about to close their files.
func TestUnmountWaitsForClosingFiles(t *testing.T) {
	m := mountTest(t)
	f, err := os.Create(m.path("file"))
	check(t, err)
	closed := make(chan error, 1)
	time.AfterFunc(busyTimeout/10, func() { closed <- f.Close() })
	check(t, m.unmountAlone())
	check(t, <-closed)
}

// The server ends by itself after umount(8).
func TestUnmountedByOthers(t *testing.T) {
	m := mountTest(t)
	check(t, os.WriteFile(m.path("file"), []byte("x"), 0o644))
	wait.Eventually(t, "umount to succeed", func() bool { return command("umount", m.mnt).Run() == nil })
	select {
	case <-m.server.Done():
	case <-time.After(wait.Timeout()):
		t.Fatal("the server does not notice")
	}
}

// Mount refuses a missing mount point, which it names, and a backing path that is not a directory.
func TestMountFails(t *testing.T) {
	m := mountTest(t)
	opt := m.cfg.fs
	opt.FsName = "x"
	opt.Mountpoint = filepath.Join(m.backingDir, "missing")
	_, err := Mount(t.Context(), opt)
	wantErrno(t, "missing mount point", err, unix.ENOENT)
	if err != nil && !strings.Contains(err.Error(), opt.Mountpoint) {
		t.Errorf("which mount point? %v", err)
	}
	file, err := os.Create(filepath.Join(t.TempDir(), "file"))
	check(t, err)
	defer file.Close()
	opt.Root = int(file.Fd())
	if _, err := Mount(t.Context(), opt); err == nil {
		t.Error("a file as source")
	}
}

// A mount sets the kernel's read-ahead, is not taken for another volume's, and passes
// /dev/fuse to no child process.
func TestMountParameters(t *testing.T) {
	m := mountTest(t, func(c *mountConfig) { c.fs.ReadAhead = 1 << 20 })
	kib, err := os.ReadFile(linux.BDIFile(m.server.Device(), "read_ahead_kb"))
	if strings.TrimSpace(string(kib)) != "1024" || err != nil {
		t.Errorf("read-ahead: %q, %v", kib, err)
	}
	if m.log.String() != "" {
		t.Errorf("log:\n%s", m.log)
	}
	if _, err := ownMount(m.mnt, "another-volume"); err == nil {
		t.Error("found a mount of another volume")
	}
	t.Run("the connection is not inherited", func(t *testing.T) {
		out, err := command("/bin/sh", "-c", "ls -l /proc/self/fd").CombinedOutput()
		check(t, err)
		if strings.Contains(string(out), "/dev/fuse") {
			t.Errorf("a child has\n%s", out)
		}
	})
}

// A takeover sets the kernel's read-ahead only if no earlier daemon has done so.
func TestTakeoverKeepsReadAhead(t *testing.T) {
	m := mountTest(t, withTakeover, func(c *mountConfig) { c.fs.ReadAhead = 0 })
	for _, bytes := range []int64{1 << 20, 512 << 10} {
		m.cfg.fs.ReadAhead = bytes
		m.takeOver()
		if kib, err := os.ReadFile(linux.BDIFile(m.server.Device(), "read_ahead_kb")); string(kib) != "1024\n" || err != nil {
			t.Errorf("read-ahead after a takeover with %d bytes: %q KiB, %v; want 1024", bytes, kib, err)
		}
	}
}

// When the kernel has closed and forgotten everything, the server has no inodes and no handles left.
func TestNoLeaks(t *testing.T) {
	m := mountTest(t)
	before := len(openFDs(t))
	for i := range 50 {
		dir := fmt.Sprintf("dir%d", i)
		check(t, os.Mkdir(m.path(dir), 0o755))
		check(t, os.WriteFile(m.path(dir, "file"), []byte("x"), 0o644))
		check(t, os.Link(m.path(dir, "file"), m.path(dir, "link")))
		check(t, os.Chmod(m.path(dir, "file"), 0o600))
		_, err := os.ReadFile(m.path(dir, "link"))
		check(t, err)
		_, err = os.ReadDir(m.path(dir))
		check(t, err)
	}
	m.sh("ls -lR . >/dev/null && find . -type f -exec cat {} + >/dev/null && rm -r dir*")
	wait.Eventually(t, "the kernel forgets what is gone", func() bool { return m.server.fs.inodes.size() == 1 })
	m.waitReleased()
	if after := len(openFDs(t)); after > before+2 {
		t.Errorf("%d descriptors, %d before", after, before)
	}
}

// waitReleased waits until all handles are released in full. A handle leaves the table before its
// descriptor is closed and the volume is told.
func (m *testMount) waitReleased() {
	m.t.Helper()
	wait.Eventually(m.t, "all handles are released", func() bool { return m.server.fs.handles.size() == 0 })
	wait.Eventually(m.t, "no request is in flight", func() bool {
		running, idle := m.server.device.Goroutines()
		return running == idle
	})
}

func openFDs(t *testing.T) []string {
	t.Helper()
	names, err := filepath.Glob("/proc/self/fd/*")
	check(t, err)
	return names
}

// An unmount that races with the read of a request makes that read fail with ECONNABORTED instead
// of ENODEV. The server must end normally in both cases.
func TestUnmountAbortsARead(t *testing.T) {
	m := mountTest(t, func(c *mountConfig) {
		c.fs.receive = func(fd int, p []byte) (int, error) {
			n, err := unix.Read(fd, p)
			if err == unix.ENODEV {
				err = unix.ECONNABORTED
			}
			return n, err
		}
	})
	m.unmount()
	if err := m.server.Err(); err != nil {
		t.Errorf("the server reports a failure after an unmount: %v", err)
	}
}
