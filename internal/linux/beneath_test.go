package linux

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// logDirectory returns a directory with a file in sub, a FIFO, and symlinks to a sibling directory and
// to the file in that.
func logDirectory(t *testing.T) (dir int, outside string) {
	path, outside := t.TempDir(), t.TempDir()
	opened, err := os.Open(path)
	err = errors.Join(err,
		os.Mkdir(filepath.Join(path, "sub"), 0o755),
		os.WriteFile(filepath.Join(path, "sub/file"), []byte("12345"), 0o644),
		os.WriteFile(filepath.Join(outside, "file"), nil, 0o644),
		os.Symlink(outside, filepath.Join(path, "link")),
		os.Symlink(filepath.Join(outside, "file"), filepath.Join(path, "filelink")),
		unix.Mkfifo(filepath.Join(path, "fifo"), 0o644))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { opened.Close() })
	return int(opened.Fd()), outside
}

func TestOpenChecksTheType(t *testing.T) {
	dir, _ := logDirectory(t)
	for _, c := range []struct {
		name  string
		flags int
		want  error
	}{
		{"sub/file", unix.O_RDONLY, nil},
		{"./sub", unix.O_DIRECTORY, nil},
		{"fifo", unix.O_PATH, nil},
		{"fifo", unix.O_RDONLY, ErrNotRegular},
		{"fifo", unix.O_RDWR | unix.O_CREAT, ErrNotRegular},
		{"fifo", unix.O_WRONLY, unix.ENXIO},
		{"fifo", unix.O_DIRECTORY, unix.ENOTDIR},
		{"fifo/file", unix.O_RDONLY, unix.ENOTDIR},
		{"sub", unix.O_RDONLY, ErrNotRegular},
		{"filelink", unix.O_RDONLY, unix.ELOOP},
		{"link", unix.O_DIRECTORY, unix.ENOTDIR},
		{"link/", unix.O_DIRECTORY, unix.ENOTDIR},
	} {
		fd, err := Open(dir, c.name, c.flags, 0o600)
		if !errors.Is(err, c.want) {
			t.Errorf("%s with the flags %#x: got %v, want %v", c.name, c.flags, err, c.want)
		}
		if err == nil {
			unix.Close(fd)
		}
	}
}

func TestNamesStayBeneathTheDirectory(t *testing.T) {
	dir, outside := logDirectory(t)
	for parent, want := range map[string]error{"link": unix.ENOTDIR, "sub/../../" + filepath.Base(outside): unix.EXDEV, outside: unix.EXDEV} {
		_, err := Open(dir, parent+"/new", unix.O_WRONLY|unix.O_CREAT, 0o600)
		for call, err := range map[string]error{
			"open":        err,
			"stat":        Stat(dir, parent+"/file", new(unix.Stat_t)),
			"mkdir":       Mkdir(dir, parent+"/directory", 0o700),
			"rename to":   Rename(dir, "sub/file", dir, parent+"/moved", 0),
			"rename from": Rename(dir, parent+"/file", dir, "moved", 0),
			"unlink":      Unlink(dir, parent+"/file", 0),
		} {
			if !errors.Is(err, want) {
				t.Errorf("%s in %s: got %v, want %v", call, parent, err, want)
			}
		}
	}
}

func TestMayRead(t *testing.T) {
	owner := Owner{UID: 1001, GID: 1002}
	for _, c := range []struct {
		owner Owner
		st    unix.Stat_t
		want  bool
	}{
		{owner, unix.Stat_t{Mode: 0o644}, true},
		{owner, unix.Stat_t{Mode: 0o640}, false},
		{owner, unix.Stat_t{Mode: 0o640, Gid: 1002}, true},
		{owner, unix.Stat_t{Mode: 0o604, Gid: 1002}, false},
		{owner, unix.Stat_t{Mode: 0o600, Uid: 7}, false},
		{owner, unix.Stat_t{Mode: 0o200, Uid: 1001}, true},
		{owner, unix.Stat_t{Mode: unix.S_IFDIR | 0o744}, false},
		{owner, unix.Stat_t{Mode: unix.S_IFDIR | 0o711}, true},
		{Owner{}, unix.Stat_t{Mode: 0o600, Uid: 7, Gid: 7}, true},
	} {
		if got := c.owner.MayRead(&c.st); got != c.want {
			t.Errorf("%v and a file of %d:%d with the mode %o: got %v", c.owner, c.st.Uid, c.st.Gid, c.st.Mode, got)
		}
	}
}

func TestReadFileLimit(t *testing.T) {
	dir, _ := logDirectory(t)
	if got, err := (Owner{}).ReadFile(dir, "sub/file", 5); string(got) != "12345" || err != nil {
		t.Errorf("at the limit: got %q, %v", got, err)
	}
	if _, err := (Owner{}).ReadFile(dir, "sub/file", 4); !errors.Is(err, unix.EFBIG) {
		t.Errorf("above the limit: got %v", err)
	}
}

func TestThreadName(t *testing.T) {
	want, err := os.ReadFile("/proc/self/comm")
	if got := ThreadName(uint32(os.Getpid())); err != nil || got+"\n" != string(want) {
		t.Errorf("got %q, want %q, %v", got, want, err)
	}
}
