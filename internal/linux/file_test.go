package linux

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// TestFilesByDescriptor checks that files are accessed relative to a directory descriptor, and that
// errors name them.
func TestFilesByDescriptor(t *testing.T) {
	path := t.TempDir()
	dir, err := unix.Open(path, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(dir)
	fd, err := Open(dir, "one", unix.O_RDWR|unix.O_CREAT|unix.O_CLOEXEC, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	if _, err := Writer(fd).WriteAt([]byte("bytes"), 3); err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 10)
	if n, err := Reader(fd).ReadAt(b, 2); n != 6 || err != io.EOF || string(b[:n]) != "\x00bytes" {
		t.Errorf("%q, %v", b[:n], err)
	}
	if err := errors.Join(Link(fd, dir, "two"), Rename(dir, "one", dir, "three", 0)); err != nil {
		t.Error(err)
	}
	names, err := Names(dir)
	slices.Sort(names)
	if err != nil || !slices.Equal(names, []string{"three", "two"}) {
		t.Errorf("the directory has %v, %v", names, err)
	}
	var st unix.Stat_t
	err = Stat(dir, "one", &st)
	if pe, ok := errors.AsType[*fs.PathError](err); !ok || pe.Path != "one" || !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a name that is gone: %v", err)
	}
	for _, name := range names {
		if err := Unlink(dir, name, 0); err != nil {
			t.Error(err)
		}
	}
	if entries, err := Entries(dir); len(entries) != 0 || err != nil {
		t.Errorf("left are %v, %v", entries, err)
	}
	if _, err := Reader(-1).ReadAt(b, 0); !errors.Is(err, unix.EBADF) {
		t.Errorf("no descriptor: %v", err)
	}
}

// TestRetry checks that a system call that a signal interrupts is retried.
func TestRetry(t *testing.T) {
	tries := 0
	err := Retry(func() error {
		tries++
		if tries < 3 {
			return unix.EINTR
		}
		return unix.EIO
	})
	if err != unix.EIO || tries != 3 {
		t.Errorf("%v after %d tries", err, tries)
	}
}
