//go:build system

package reserve

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// largeSize returns the size of the large file, or 0 if it is missing or not fully allocated.
func (w *fixture) largeSize() int64 {
	var st unix.Stat_t
	if unix.Stat(w.file(largeName), &st) != nil || st.Blocks*512 < st.Size {
		return 0
	}
	return st.Size
}

// sync flushes only the world's disk. sync(2) would wait for the mounts of other tests, and write
// back their dirty pages.
func (w *fixture) sync() {
	w.t.Helper()
	dir, err := os.Open(w.path)
	w.do(err)
	defer dir.Close()
	_ = unix.Syncfs(int(dir.Fd())) // a full disk may report failed writes
}

func (w *fixture) fillDisk() {
	w.t.Helper()
	w.do(disktest.Fill(filepath.Join(w.path, "fill")))
	w.sync()
}

func (w *fixture) freeSpace() {
	w.t.Helper()
	fills, err := filepath.Glob(filepath.Join(w.path, "fill*"))
	w.do(err)
	for _, name := range fills {
		w.do(os.Truncate(name, 0)) // XFS frees the blocks of a removed file in the background
		w.do(os.Remove(name))
	}
	w.sync()
}

func smallDisk(t *testing.T) string { return disktest.Mount(t, disktest.Ext4, 24<<20, "") }

// TestSmallFilesGrow checks that an existing reserve of 8 files of 32 KiB grows to the size that
// the file system needs, and is kept while there is no space to grow it.
func TestSmallFilesGrow(t *testing.T) {
	disktest.Each(t, disktest.Smallest, func(t *testing.T, _ disktest.Kind, path string) {
		w := &fixture{t: t, path: path}
		w.do(os.Mkdir(filepath.Join(path, backing.ReserveDir), 0o700))
		for i := range smallFiles {
			w.do(os.WriteFile(w.file(smallName(i)), make([]byte, smallMinSize), 0o600))
		}
		w.sync()
		w.fillDisk()
		w.reopen()
		defer w.Close()
		w.Begin(0)
		if got, err := os.ReadDir(filepath.Join(path, backing.ReserveDir)); len(got) != smallFiles || err != nil {
			t.Errorf("on a full disk %v are left, %v", got, err)
		}
		w.freeSpace()
		w.reopen()
		w.Begin(0)
		if got := w.files(); len(got) != smallFiles {
			t.Errorf("with free space only %v have all that they should", got)
		}
	})
}

// TestPartForWriteback checks how much space is reserved for a given number of dirty bytes, that
// nothing is reserved if the disk is too small, and that a sparse file does not count as a reserve.
func TestPartForWriteback(t *testing.T) {
	w := newFixture(t, smallDisk(t))
	begin := func(dirty, want int64) {
		t.Helper()
		w.reopen()
		w.Begin(dirty)
		if got := w.ForWriteback(); got != want || w.largeSize() < want || w.Full() {
			t.Errorf("for %d dirty bytes a reserve of %d, want %d; the file has %d; full: %v", dirty, got, want, w.largeSize(), w.Full())
		}
	}
	for _, c := range []struct{ dirty, want int64 }{
		{0, 0}, {20 << 20, 0}, {5 << 20, 0}, {1 << 20, 5 << 18}, {2 << 20, 5 << 19}, {1 << 20, 5 << 18}, {0, 0},
	} {
		begin(c.dirty, c.want)
	}
	w.do(os.Truncate(w.file(largeName), 0))
	w.do(os.Truncate(w.file(largeName), 5<<18))
	begin(1<<20, 5<<18)
}

// TestFullUntilSpaceIsFreed checks that a write that runs out of space gets part of the reserve,
// that the volume is then full and reports this once, and that it recovers when there is space for
// the reserve.
func TestFullUntilSpaceIsFreed(t *testing.T) {
	w := newFixture(t, smallDisk(t))
	w.Begin(2 << 20)
	var reported []bool
	w.OnFull(func(full bool) { reported = append(reported, full) })
	w.fillDisk()
	size, tries := w.largeSize(), 0
	w.do(w.Writeback(t.Context(), func() error {
		tries++
		if tries == 1 {
			return fmt.Errorf("write: %w", unix.ENOSPC)
		}
		return nil
	}))
	if got := w.largeSize(); tries != 2 || got != size-largestWrite || !w.Full() || w.WhyFull() != unix.ENOSPC {
		t.Errorf("%d tries, %d of %d bytes are left, full: %v (%v)", tries, got, size, w.Full(), w.WhyFull())
	}
	w.fillDisk()
	w.Refill()
	if !w.Full() {
		t.Error("the disk does not count as full")
	}
	w.freeSpace()
	w.Refill()
	if w.Full() || w.largeSize() != size || len(reported) != 2 || !reported[0] || reported[1] {
		t.Errorf("with free space: full: %v, %d of %d bytes; said %v", w.Full(), w.largeSize(), size, reported)
	}
}

// TestSpaceForStartups checks that a starting broker gets space beyond the part reserved for
// write-back, that it waits when this space is used up, and that a lack of space for a whole
// segment uses none of the reserve.
func TestSpaceForStartups(t *testing.T) {
	w := newFixture(t, smallDisk(t))
	w.partitions = 3
	w.Begin(1 << 20)
	w.Resize() // allocates the part for broker startup
	size := w.largeSize()
	w.fillDisk()
	need, has := w.SpaceForStartup()
	if has < need || size <= w.ForWriteback() {
		t.Fatalf("a start needs %d bytes and has %d, in a reserve of %d", need, has, size)
	}
	starting, other := func() bool { return true }, func() bool { return false }
	tries := 0
	noSpace := func() error { tries++; return unix.ENOSPC }
	if err := w.WithSpace(t.Context(), other, noSpace); !errors.Is(err, unix.ENOSPC) || tries != 1 {
		t.Errorf("a process that is not starting: %v after %d tries", err, tries)
	}
	ended, end := context.WithCancel(t.Context())
	end()
	if err := w.WithSpace(ended, starting, func() error { return &SegmentSpaceError{unix.ENOSPC} }); !errors.Is(err, context.Canceled) || w.largeSize() != size {
		t.Errorf("for a whole segment: %v, %d of %d bytes are left", err, w.largeSize(), size)
	}
	if err := w.WithSpace(ended, starting, noSpace); !errors.Is(err, context.Canceled) || w.largeSize() != w.ForWriteback() || w.ForWriteback() != 5<<18 {
		t.Errorf("without end: %v, and %d bytes are left", err, w.largeSize())
	}
	tries = 0
	w.do(w.WithSpace(t.Context(), starting, func() error {
		tries++
		if tries == 5 {
			return nil
		}
		select { // it does not wait for its timer
		case w.freed <- struct{}{}:
		default:
		}
		return unix.ENOSPC
	}))
	if tries != 5 {
		t.Errorf("a start that waits has tried %d times", tries)
	}
}

// TestCheckSpace checks that only the unallocated blocks of a file count.
func TestCheckSpace(t *testing.T) {
	path := smallDisk(t)
	f, err := os.Create(filepath.Join(path, "segment"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	disk, err := linux.SpaceOf(int(f.Fd()))
	if err != nil || disk.Size < 16<<20 || disk.Free < disk.Available || disk.Full {
		t.Fatalf("%+v, %v", disk, err)
	}
	if err := unix.Fallocate(int(f.Fd()), 0, 0, disk.Available-(1<<20)); err != nil {
		t.Fatal(err)
	}
	if err := CheckSpace(int(f.Fd()), disk.Available-(1<<19)); err != nil {
		t.Errorf("half a MiB is missing, one is free: %v", err)
	}
	if err := CheckSpace(int(f.Fd()), disk.Size+(1<<20)); !linux.NoSpace(err) || !isSegmentSpaceError(err) {
		t.Errorf("more than the disk has: %v", err)
	}
}
