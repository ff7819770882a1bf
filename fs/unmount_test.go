//go:build system

package fs

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev"
	"github.com/tierfs/tierfs/internal/testutil/serial"
)

// An operator may name a mount point by a link.
func TestMountByLink(t *testing.T) {
	m := mountTest(t, func(c *mountConfig) {
		c.over = true
		c.fs.ReadAhead = 1 << 20
		c.prepare = func(src string) { check(t, os.Symlink(src, src+"-link")) }
	})
	check(t, m.unmountAlone())
	m.server.Wait()
	m.releaseAbandoned()
	m.supervise(&m.cfg.fs)
	opt := m.cfg.fs
	opt.Mountpoint = m.backingDir + "-link"
	var err error
	m.server, err = Mount(t.Context(), opt)
	check(t, err)
	if m.log.String() != "" {
		t.Errorf("log:\n%s", m.log)
	}
	check(t, m.unmountAlone())
}

// Unmount does not detach a file system that is mounted over the mount.
func TestUnmountCovered(t *testing.T) {
	m := mountTest(t)
	check(t, os.WriteFile(m.path("file"), []byte("x"), 0o644))
	serial.Lock(t, serial.Unmount) // a new mount namespace would drop only its copy of the cover
	check(t, unix.Mount("cover", m.mnt, "tmpfs", 0, ""))
	wantErrno(t, "unmount", m.server.Unmount(), unix.EBUSY)
	if err := unix.Unmount(m.mnt, 0); err != nil {
		t.Fatalf("the cover is gone: %v", err)
	}
	if got, err := os.ReadFile(m.path("file")); string(got) != "x" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

// A process that uses a bind mount, as a container does, keeps the mount busy, and can still read
// remote data.
func TestUnmountWhileBound(t *testing.T) {
	m := tieredTest(t)
	m.fill(1, 200000)
	if n := m.tierOut(); n != 1 {
		t.Fatalf("%d evicted", n)
	}
	dropPages(t, m.path(segmentPath(0)))
	other := t.TempDir()
	check(t, unix.Mount(m.mnt, other, "", unix.MS_BIND, ""))
	defer func() {
		if err := unix.Unmount(other, unix.MNT_DETACH); err != nil {
			t.Errorf("unmount the bind mount: %v", err)
		}
	}()
	for _, when := range []string{"first", "again"} {
		wantErrno(t, when, m.server.Unmount(), unix.EBUSY)
	}
	got, err := command("cat", filepath.Join(other, segmentPath(0))).Output()
	if err != nil || !bytes.Equal(got, pattern(200000, 0)) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

// A process that has a copy of the mount in its own namespace would keep using it, while a broker
// that restarts at the original path would find the bare backing directory. The mount therefore
// stays, whatever that process does with it.
func TestUnmountWhileCopied(t *testing.T) {
	m := mountTest(t)
	check(t, os.WriteFile(m.path("file"), []byte("x"), 0o644))
	for what, held := range map[string]string{"a copy": "/dev/null", "an open file": m.path("file")} {
		cmd := serial.Unshare(t.Context(), m.mnt, "sh", "-c", `exec 3<"$0"; echo ready; read -r end; :`, held)
		in, err1 := cmd.StdinPipe()
		out, err2 := cmd.StdoutPipe()
		check(t, errors.Join(err1, err2, cmd.Start()))
		_, err := out.Read(make([]byte, 10))
		check(t, err)
		var copied *CopyError
		if err := m.unmountAlone(); !errors.As(err, &copied) || copied.PID != cmd.Process.Pid || !errors.Is(err, unix.EBUSY) {
			t.Errorf("%s: %v", what, err)
		}
		if got, err := os.ReadFile(m.path("file")); string(got) != "x" || err != nil {
			t.Errorf("%s: the mount has %q, %v", what, got, err)
		}
		check(t, in.Close())
		check(t, cmd.Wait())
	}
	check(t, m.unmountAlone())
}

// An invisible copy of the mount is detected because the session does not end.
func TestUnmountReattaches(t *testing.T) {
	m := mountTest(t)
	check(t, os.WriteFile(m.path("file"), []byte("x"), 0o644))
	other := t.TempDir()
	check(t, unix.Mount(m.mnt, other, "", unix.MS_BIND, ""))
	check(t, unix.Unmount(m.mnt, 0))
	wantErrno(t, "put back", m.server.reattach(), unix.EBUSY)
	if got, err := os.ReadFile(m.path("file")); string(got) != "x" || err != nil {
		t.Errorf("the mount has %q, %v", got, err)
	}
	check(t, unix.Unmount(other, 0))
	check(t, m.unmountAlone())
}

// If the kernel has ended the session but the server has not noticed yet, the mount is not
// reattached, and that is not an error.
func TestNoReattachAfterSessionEnd(t *testing.T) {
	m := mountTest(t)
	fd, err := unix.FcntlInt(uintptr(m.server.device.FD()), unix.F_DUPFD_CLOEXEC, 0)
	check(t, err)
	defer unix.Close(fd)
	check(t, m.unmountAlone())
	f := &fileSystem{conn: &connection{base: t.Context()}}
	unaware := &Server{mountpoint: m.mnt, fsName: m.server.fsName, device: fusedev.New(fd, fusedev.Options{}), fs: f}
	check(t, unaware.reattach())
}
