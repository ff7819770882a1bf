//go:build system

package fs

import (
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// hiddenNames has one name of each kind that the mount hides.
var hiddenNames = []string{
	".tierfs", ".tierfs-partition", ".tierfs-tmp-0123456789abcdef", "00000000000000000042.remote", "00000000000000000042.uploaded",
}

// The names of tierfs' own files cannot be seen or removed through the mount (ENOENT),
// nor made (EPERM).
func TestHiddenNames(t *testing.T) {
	m := mountTest(t, func(c *mountConfig) {
		c.prepare = func(src string) { // as in a backing directory that was mounted before
			check(t, os.WriteFile(src+"/.tierfs-partition", nil, 0o600))
		}
	})
	check(t, os.WriteFile(m.path("plain"), nil, 0o644))
	check(t, os.Mkdir(m.path("dir"), 0o755))
	for _, name := range hiddenNames {
		t.Run(name, func(t *testing.T) {
			p := m.path(name)
			var st unix.Stat_t
			wantErrno(t, "stat", unix.Stat(p, &st), unix.ENOENT)
			_, err := unix.Open(p, unix.O_RDONLY, 0)
			wantErrno(t, "open", err, unix.ENOENT)
			_, err = unix.Open(p, unix.O_CREAT|unix.O_RDWR, 0o644)
			wantErrno(t, "create", err, unix.EPERM)
			wantErrno(t, "mkdir", unix.Mkdir(p, 0o755), unix.EPERM)
			wantErrno(t, "symlink", unix.Symlink("x", p), unix.EPERM)
			wantErrno(t, "mknod", unix.Mknod(p, unix.S_IFIFO|0o600, 0), unix.EPERM)
			wantErrno(t, "mknod of a file", unix.Mknod(p, unix.S_IFREG|0o600, 0), unix.EPERM)
			wantErrno(t, "link", unix.Link(m.path("plain"), p), unix.EPERM)
			wantErrno(t, "rename of a file", unix.Rename(m.path("plain"), p), unix.EPERM)
			wantErrno(t, "rename of a directory", unix.Rename(m.path("dir"), p), unix.EPERM)
			wantErrno(t, "rename from", unix.Rename(p, m.path("other")), unix.ENOENT)
			wantErrno(t, "unlink", unix.Unlink(p), unix.ENOENT)
			wantErrno(t, "rmdir", unix.Rmdir(p), unix.ENOENT)
		})
	}
	if got := listNames(t, m.mnt); !slices.Equal(got, []string{"dir", "plain"}) {
		t.Errorf("listing: %q", got)
	}
}

// Names that only look like tierfs' own are visible. Otherwise Kafka could not make or rename the
// directory of such a partition, and would take its log directory out of service.
func TestNamesThatOnlyLookHidden(t *testing.T) {
	m := mountTest(t)
	for _, name := range []string{".tierfs-orders-0", ".tierfs-tmp-0", "orders.remote", "orders.uploaded"} {
		t.Run(name, func(t *testing.T) {
			check(t, os.Mkdir(m.path(name), 0o755))
			check(t, os.WriteFile(m.path(name, "00000000000000000000.log"), []byte("record"), 0o644))
			if got := listNames(t, m.mnt); !slices.Contains(got, name) {
				t.Errorf("listing: %q", got)
			}
			gone := m.path(name + ".0123456789abcdef0123456789abcdef-delete")
			check(t, os.Rename(m.path(name), gone))
			check(t, os.RemoveAll(gone))
		})
	}
}

// A directory that holds only tierfs' own files counts as empty for rmdir(2).
func TestRmdirWithHiddenFiles(t *testing.T) {
	m := mountTest(t)
	check(t, os.Mkdir(m.path("topic-0"), 0o755))
	check(t, os.WriteFile(m.backing("topic-0", ".tierfs-partition"), []byte("{}"), 0o600))
	check(t, os.WriteFile(m.path("topic-0", "visible"), nil, 0o644))
	wantErrno(t, "with a visible file", unix.Rmdir(m.path("topic-0")), unix.ENOTEMPTY)
	check(t, os.Remove(m.path("topic-0", "visible")))
	check(t, unix.Rmdir(m.path("topic-0")))
	if _, err := os.Lstat(m.backing("topic-0")); !os.IsNotExist(err) {
		t.Errorf("backing directory: %v", err)
	}
}

func listNames(t *testing.T, dir string) []string {
	t.Helper()
	d, err := os.Open(dir)
	check(t, err)
	defer d.Close()
	names, err := d.Readdirnames(-1)
	check(t, err)
	slices.Sort(names)
	return names
}

type dirent struct {
	name string
	off  int64 // offset of the next name
}

// readDirents reads one buffer of names.
func readDirents(t *testing.T, fd int, size int) []dirent {
	t.Helper()
	buf := make([]byte, size)
	n, err := unix.Getdents(fd, buf)
	check(t, err)
	var out []dirent
	for buf = buf[:n]; len(buf) > 0; {
		length := int(buf[16]) | int(buf[17])<<8
		var off int64
		for i := 15; i >= 8; i-- {
			off = off<<8 | int64(buf[i])
		}
		name, _, _ := strings.Cut(string(buf[19:length]), "\x00")
		out = append(out, dirent{name, off})
		buf = buf[length:]
	}
	return out
}

func seekEverywhere(t *testing.T, dir string, files int) {
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	check(t, err)
	defer unix.Close(fd)
	var all []dirent
	for {
		some := readDirents(t, fd, 32<<10)
		if len(some) == 0 {
			break
		}
		all = append(all, some...)
	}
	if len(all) != files+2 {
		t.Fatalf("%d entries, want %d and two", len(all), files)
	}
	for _, i := range []int{0, 1, 2, 3, 100, files / 2, files - 1, files, files + 1, 7} {
		_, err := unix.Seek(fd, all[i].off, unix.SEEK_SET)
		check(t, err)
		got := readDirents(t, fd, 4096)
		if i+1 == len(all) {
			if len(got) != 0 {
				t.Errorf("behind the end: %v", got)
			}
			continue
		}
		if len(got) == 0 || got[0] != all[i+1] {
			t.Errorf("after entry %d: got %v, want %v", i, got, all[i+1])
		}
	}
	_, err = unix.Seek(fd, 0, unix.SEEK_SET)
	check(t, err)
	if got := readDirents(t, fd, 4096); len(got) < 2 || got[0].name != "." || got[1].name != ".." {
		t.Errorf("from the start: %v", got)
	}
}

// Two names of a file share one node, one inode number and one content, and the link
// count follows them.
func TestHardLinks(t *testing.T) {
	m := mountTest(t)
	check(t, os.Mkdir(m.path("d"), 0o755))
	check(t, os.WriteFile(m.path("a"), []byte("one"), 0o644))
	check(t, os.Link(m.path("a"), m.path("d", "b")))
	a, b := stat(t, m.path("a")), stat(t, m.path("d", "b"))
	if a.Ino != b.Ino || a.Nlink != 2 || b.Nlink != 2 || a.Ino != stat(t, m.backing("a")).Ino {
		t.Errorf("inode %d and %d, links %d and %d", a.Ino, b.Ino, a.Nlink, b.Nlink)
	}
	if n := m.server.fs.inodes.size(); n != 3 { // the root, d, and one for both names
		t.Errorf("%d inodes", n)
	}
	check(t, os.WriteFile(m.path("d", "b"), []byte("other"), 0o644))
	if got, _ := os.ReadFile(m.path("a")); string(got) != "other" {
		t.Errorf("through the other name: %q", got)
	}
	check(t, os.Remove(m.path("a")))
	if st := stat(t, m.path("d", "b")); st.Nlink != 1 {
		t.Errorf("links after unlink: %d", st.Nlink)
	}
	wantErrno(t, "link over a name", os.Link(m.path("d", "b"), m.path("d", "b")), unix.EEXIST)
}

// Symlinks, pipes and device nodes can be made and keep their attributes, but a device
// cannot be opened.
func TestSpecialFiles(t *testing.T) {
	m := mountTest(t)
	check(t, unix.Symlink("some/target", m.path("link")))
	check(t, unix.Mknod(m.path("fifo"), unix.S_IFIFO|0o640, 0))
	check(t, unix.Mknod(m.path("null"), unix.S_IFCHR|0o666, int(unix.Mkdev(1, 3))))
	check(t, unix.Mknod(m.path("file"), unix.S_IFREG|0o604, 0))
	check(t, unix.Link(m.path("fifo"), m.path("fifo2")))
	check(t, unix.Link(m.path("link"), m.path("link2")))

	if to, err := os.Readlink(m.path("link2")); to != "some/target" || err != nil {
		t.Errorf("readlink: %q, %v", to, err)
	}
	for name, mode := range map[string]uint32{
		"link": unix.S_IFLNK | 0o777, "fifo2": unix.S_IFIFO | 0o640, "null": unix.S_IFCHR | 0o644, "file": unix.S_IFREG | 0o604,
	} {
		if st := stat(t, m.path(name)); st.Mode != mode {
			t.Errorf("%s: mode %o, want %o", name, st.Mode, mode)
		}
	}
	if st := stat(t, m.path("null")); st.Rdev != unix.Mkdev(1, 3) {
		t.Errorf("device %#x", st.Rdev)
	}
	check(t, unix.Chmod(m.path("fifo"), 0o600))
	check(t, unix.Lchown(m.path("link"), 7, 8))
	if st := stat(t, m.path("fifo2")); st.Mode&0o777 != 0o600 {
		t.Errorf("chmod of a fifo: %o", st.Mode)
	}
	if st := stat(t, m.path("link")); st.Uid != 7 || st.Gid != 8 {
		t.Errorf("chown of a symlink: %d:%d", st.Uid, st.Gid)
	}
	if out := m.sh("(echo hello > fifo &) ; cat fifo2"); out != "hello" {
		t.Errorf("through the fifo: %q", out)
	}
	_, err := unix.Open(m.path("null"), unix.O_RDONLY, 0)
	wantErrno(t, "open of a device", err, unix.EACCES)
}

// renameat2(2) replaces, exchanges and fails as on a local file system; RENAME_WHITEOUT
// is refused.
func TestRename(t *testing.T) {
	m := mountTest(t)
	write := func(name string) { check(t, os.WriteFile(m.path(name), []byte(name), 0o644)) }
	read := func(name string) string { b, _ := os.ReadFile(m.path(name)); return string(b) }
	rename := func(from, to string, flags uint) error {
		return unix.Renameat2(unix.AT_FDCWD, m.path(from), unix.AT_FDCWD, m.path(to), flags)
	}
	check(t, os.Mkdir(m.path("d"), 0o755))
	write("a")
	write("b")
	write("d/c")
	wantErrno(t, "NOREPLACE", rename("a", "b", unix.RENAME_NOREPLACE), unix.EEXIST)
	check(t, rename("a", "d/c", unix.RENAME_EXCHANGE))
	if read("a") != "d/c" || read("d/c") != "a" {
		t.Errorf("after the exchange: %q, %q", read("a"), read("d/c"))
	}
	check(t, rename("a", "b", 0))
	if read("b") != "d/c" {
		t.Errorf("after the replacement: %q", read("b"))
	}
	wantErrno(t, "WHITEOUT", rename("b", "w", unix.RENAME_WHITEOUT), unix.EINVAL)
	check(t, rename("d", "e", unix.RENAME_NOREPLACE))
	if read("e/c") != "a" {
		t.Errorf("in the renamed directory: %q", read("e/c"))
	}
	wantErrno(t, "directory into itself", rename("e", "e/x", 0), unix.EINVAL)
	wantErrno(t, "file over a directory", rename("b", "e", 0), unix.EISDIR)
	wantErrno(t, "directory over a file", rename("e", "b", 0), unix.ENOTDIR)
	check(t, os.Mkdir(m.path("f"), 0o755))
	wantErrno(t, "over a full directory", rename("f", "e", 0), unix.ENOTEMPTY)
}

// An unnamed file gets its first name through link.
func TestLinkOfUnnamedFile(t *testing.T) {
	m := mountTest(t)
	make := func(flags int) int {
		fd, err := unix.Open(m.mnt, unix.O_TMPFILE|unix.O_RDWR|unix.O_CLOEXEC|flags, 0o640)
		check(t, err)
		t.Cleanup(func() { check(t, unix.Close(fd)) })
		_, err = unix.Write(fd, []byte("content"))
		check(t, err)
		return fd
	}
	name := func(fd int) error {
		return unix.Linkat(unix.AT_FDCWD, procPath(fd), unix.AT_FDCWD, m.path("name"), unix.AT_SYMLINK_FOLLOW)
	}
	wantErrno(t, "with O_EXCL", name(make(unix.O_EXCL)), unix.ENOENT)
	check(t, name(make(0)))
	if got, err := os.ReadFile(m.path("name")); string(got) != "content" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
	if st := stat(t, m.backing("name")); st.Mode != unix.S_IFREG|0o640 || st.Nlink != 1 {
		t.Errorf("mode %o, %d links", st.Mode, st.Nlink)
	}
}

// A file system that is mounted inside the backing directory is not shown, because its inodes may
// have the same numbers and file handles.
func TestOtherFileSystemInBackingDir(t *testing.T) {
	m := mountTest(t)
	check(t, os.Mkdir(m.backing("other"), 0o755))
	check(t, unix.Mount("tmpfs", m.backing("other"), "tmpfs", 0, ""))
	defer disktest.Unmount(t, m.backing("other"))
	var st unix.Stat_t
	wantErrno(t, "stat", unix.Stat(m.path("other"), &st), unix.EXDEV)
}
