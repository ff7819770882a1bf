package fakeroot

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

func TestMain(m *testing.M) {
	Main()
	m.Run()
}

// Root gets these results from the kernel, and any other user from this package.
func TestCallsOfAVolume(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	must(errors.Join(os.Mkdir(filepath.Join(dir, "sub"), 0o755), os.WriteFile(filepath.Join(dir, "a"), []byte("data"), 0o644)))
	root, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY, 0)
	must(err)
	defer unix.Close(root)
	h, err := linux.HandleAt(root, "a")
	must(err)

	open := func(when string) int {
		t.Helper()
		fd, err := h.Open(root, unix.O_RDWR)
		must(err)
		data := make([]byte, 8)
		if n, _ := unix.Pread(fd, data, 0); string(data[:max(n, 0)]) != "data" {
			t.Errorf("%s, the handle leads to %q", when, data)
		}
		return fd
	}
	must(unix.Close(open("at first")))
	must(unix.Renameat(root, "a", root, "sub/b"))
	fd := open("after a rename")

	must(errors.Join(unix.Fchown(fd, 0, 0), unix.Fsetxattr(fd, "trusted.test", []byte("value"), 0), linux.Link(fd, root, "c")))
	value := make([]byte, 8)
	n, err := unix.Getxattr(filepath.Join(dir, "c"), "trusted.test", value)
	if err != nil || string(value[:n]) != "value" {
		t.Errorf("the link has the attribute %q: %v", value, err)
	}

	must(errors.Join(unix.Unlinkat(root, "c", 0), unix.Unlinkat(root, "sub/b", 0)))
	must(errors.Join(unix.Close(open("while open but unlinked")), unix.Close(fd)))
	if _, err := h.Open(root, unix.O_RDONLY); !errors.Is(err, unix.ESTALE) {
		t.Errorf("a deleted file gives %v", err)
	}
}
