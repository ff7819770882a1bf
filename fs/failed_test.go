//go:build system

package fs

import (
	"os"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/metrics"
)

// A failed request may have changed names and attributes in part, so the kernel must ask for them
// again.
func TestFailedRequestInvalidatesCache(t *testing.T) {
	for name, tc := range map[string]struct {
		// a file that is replaced by a directory in the backing directory, so that the request
		// fails
		swapped string
		fail    func(path string) error
	}{
		"unlink":  {"file", unix.Unlink},
		"rename":  {"file.deleted", func(path string) error { return unix.Rename(path, path+".deleted") }},
		"replace": {"file", func(path string) error { return unix.Rename(path+".tmp", path) }},
	} {
		t.Run(name, func(t *testing.T) {
			m := mountTest(t)
			if m.server.device.EpochNotify() == fuse.EINVAL {
				t.Skip("this kernel keeps using its cached names; Linux 6.16 can be told to look them up again")
			}
			path := m.path("file")
			check(t, os.WriteFile(path, []byte("old"), 0o644))
			check(t, os.WriteFile(path+".tmp", []byte("new"), 0o644))
			m.waitReleased()
			stat(t, path)
			_, err := os.Lstat(path + ".deleted") // the kernel caches that this name is missing
			wantErrno(t, "stat", err, unix.ENOENT)
			check(t, os.RemoveAll(m.backing(tc.swapped)))
			check(t, os.Mkdir(m.backing(tc.swapped), 0o755))
			wantErrno(t, name, tc.fail(path), unix.EISDIR)
			wait.Eventually(t, "the kernel repeats the lookup", func() bool {
				info, err := os.Lstat(m.path(tc.swapped))
				return err == nil && info.IsDir()
			})
		})
	}
	t.Run("attributes", func(t *testing.T) {
		m := mountTest(t, func(c *mountConfig) { c.fs.SetRootAttr = func(RootAttr) error { return unix.ENOSPC } })
		stat(t, m.mnt)
		wantErrno(t, "chmod", os.Chmod(m.mnt, 0o700), unix.ENOSPC)
		before := m.count(metrics.OpGetAttr)
		wait.Eventually(t, "the kernel repeats the lookup", func() bool {
			stat(t, m.mnt)
			return m.count(metrics.OpGetAttr) > before
		})
	})
}

// During a request the kernel holds the lock of a directory. A notification about names must not
// wait for that lock: a daemon that is killed in that wait could not end, and the request would
// wait for the next daemon.
func TestNameNotificationUnderDirectoryLock(t *testing.T) {
	const opMkdir = 9
	held, release := make(chan struct{}), make(chan struct{})
	m := mountTest(t, func(c *mountConfig) {
		c.fs.beforeReply = func(operation uint32) {
			if operation == opMkdir {
				close(held)
				<-release
			}
		}
	})
	stat(t, m.mnt)
	made := make(chan error)
	go func() { made <- os.Mkdir(m.path("dir"), 0o755) }()
	<-held
	defer func() {
		close(release)
		check(t, <-made)
	}()
	m.server.fs.refreshNames()
	root, err := linux.HandleAt(m.root, "")
	check(t, err)
	before := m.count(metrics.OpGetAttr)
	wait.Eventually(t, "the kernel is told of something else", func() bool {
		m.server.fs.notify.changed(root)
		stat(t, m.mnt)
		return m.count(metrics.OpGetAttr) > before
	})
}
