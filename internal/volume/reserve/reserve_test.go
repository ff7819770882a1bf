package reserve

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
)

// fixture is a directory that stands for .tierfs, with its reserve.
type fixture struct {
	*Reserve
	t          *testing.T
	path       string
	partitions int
}

func newFixture(t *testing.T, path string) *fixture {
	w := &fixture{t: t, path: path}
	w.reopen()
	t.Cleanup(w.Close)
	return w
}

func (w *fixture) reopen() {
	w.t.Helper()
	if w.Reserve != nil {
		w.Close()
	}
	fd, err := unix.Open(w.path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	w.do(err)
	w.t.Cleanup(func() { _ = unix.Close(fd) })
	w.Reserve = Open(Options{
		StateDir: fd, Log: slog.New(slog.DiscardHandler),
		Partitions: func() int { return w.partitions },
		Point:      func(_ string, do func() error) error { return do() },
	})
}

func (w *fixture) Close() { w.Reserve.Close() }

func (w *fixture) do(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *fixture) file(name string) string { return filepath.Join(w.path, backing.ReserveDir, name) }

// files lists the small files that are fully allocated.
func (w *fixture) files() (whole []string) {
	w.t.Helper()
	for i := range smallFiles {
		var st unix.Stat_t
		if unix.Stat(w.file(smallName(i)), &st) == nil && st.Blocks*512 >= w.steps.each.bytes {
			whole = append(whole, smallName(i))
		}
	}
	return whole
}

// TestStepUsesSmallFiles checks that a step that runs out of space is retried once per small file,
// at most three times. Files that an operator has removed do not count, and all files are
// recreated.
func TestStepUsesSmallFiles(t *testing.T) {
	w := newFixture(t, t.TempDir())
	w.Refill()
	if got := w.files(); len(got) != smallFiles {
		t.Fatalf("the reserve has %v", got)
	}
	try := func() (tries int) {
		t.Helper()
		if err := w.Step(func() error { tries++; return unix.ENOSPC }); !errors.Is(err, unix.ENOSPC) {
			t.Errorf("a step without free space: %v", err)
		}
		return tries
	}
	if tries, left := try(), len(w.files()); tries != 4 || left != smallFiles-3 {
		t.Errorf("%d tries, %d files are left", tries, left)
	}
	for _, name := range w.files()[1:] {
		w.do(os.Remove(w.file(name)))
	}
	if tries := try(); tries != 2 || w.steps.any() {
		t.Errorf("with one file left: %d tries; more left: %v", tries, w.steps.any())
	}
	w.Refill()
	if got := w.files(); len(got) != smallFiles {
		t.Errorf("with free space again the reserve has %v", got)
	}
}

// TestWritebackErrors checks that errors other than a lack of space are returned immediately, and
// mark the volume as full only if the disk accepts no writes.
func TestWritebackErrors(t *testing.T) {
	w := newFixture(t, t.TempDir())
	w.Begin(1 << 20)
	for _, want := range []error{nil, unix.EFBIG, unix.EIO} {
		n := 0
		if err := w.Writeback(t.Context(), func() error { n++; return want }); !errors.Is(err, want) || n != 1 || w.Full() {
			t.Errorf("%v after %d tries, want %v; full: %v", err, n, want, w.Full())
		}
	}
}
