//go:build system

package fs

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/fusedev"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// pod is the host id of the user that has id 0 inside a pod.
const pod = 1000

// TestIdmapped checks that the mount can be idmapped, as for a pod with its own user namespace, and
// that files created there get the right owner in the backing directory.
func TestIdmapped(t *testing.T) {
	m := mountTest(t, withTakeover)
	if request, _ := m.cfg.fs.Table.Init(); fusedev.Offered(request)&fuse.CAP_ALLOW_IDMAP == 0 {
		t.Skip("this kernel has no idmapped mounts of FUSE (Linux 6.12)")
	}
	m.sh("touch old; chmod 755 .")
	shown, err := m.idmapForPod()
	check(t, err)
	defer disktest.Unmount(t, shown)
	owner := func(path string, want uint32) {
		t.Helper()
		var st unix.Stat_t
		check(t, unix.Stat(path, &st))
		if st.Uid != want || st.Gid != want {
			t.Errorf("%s belongs to %d:%d, want %d", path, st.Uid, st.Gid, want)
		}
	}
	owner(filepath.Join(shown, "old"), pod)
	create := command("sh", "-c", `cd "$0" && echo x >new && mkdir dir && mv new dir/new && cat dir/new`, shown)
	create.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: pod, Gid: pod}}
	if out, err := create.CombinedOutput(); err != nil || string(out) != "x\n" {
		t.Fatalf("%s: %v", out, err)
	}
	owner(filepath.Join(shown, "dir/new"), pod)
	owner(m.backing("dir/new"), 0)
	owner(m.backing("dir"), 0)
}

// A mount that did not negotiate idmapped mounts is taken over unchanged.
func TestWithoutIdmap(t *testing.T) {
	m := mountTest(t, withTakeover, func(c *mountConfig) { c.fs.noIDMap = true })
	m.cfg.fs.noIDMap = false
	m.takeOver()
	m.sh("touch new")
	_, err := m.idmapForPod()
	wantErrno(t, "an idmapped mount", err, unix.EINVAL)
}

// idmapForPod creates an idmapped mount of m in which the files of user 0 belong to pod, and returns
// its path.
func (m *testMount) idmapForPod() (string, error) {
	shown := filepath.Join(filepath.Dir(m.mnt), "shown")
	check(m.t, os.Mkdir(shown, 0o755))
	attr := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(userNamespace(m.t, pod))}
	tree, err := unix.OpenTree(unix.AT_FDCWD, m.mnt, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	check(m.t, err)
	defer unix.Close(tree)
	if err := unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH, &attr); err != nil {
		return "", err
	}
	return shown, unix.MoveMount(tree, "", unix.AT_FDCWD, shown, unix.MOVE_MOUNT_F_EMPTY_PATH)
}

// userNamespace returns a descriptor of a user namespace in which an id of this one is 0.
func userNamespace(t testing.TB, outside int) int {
	t.Helper()
	cmd := command("cat")
	ids := []syscall.SysProcIDMap{{ContainerID: 0, HostID: outside, Size: 1}}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER, UidMappings: ids, GidMappings: ids}
	hold, err := cmd.StdinPipe()
	check(t, err)
	check(t, cmd.Start())
	fd, err := unix.Open(fmt.Sprintf("/proc/%d/ns/user", cmd.Process.Pid), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	check(t, err)
	t.Cleanup(func() { check(t, unix.Close(fd)) })
	check(t, hold.Close())
	check(t, cmd.Wait())
	return fd
}
