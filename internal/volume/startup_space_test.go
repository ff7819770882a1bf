//go:build system

package volume

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/volume/reserve"
)

// startingWorld returns a full disk with a reserve, on which this process is a starting broker.
func startingWorld(t *testing.T) (w *fullWorld, tid uint32, create func(name string) error) {
	w = newFullWorld(t, 0, 0, 3)
	w.v.Disk.Reserve.Resize() // allocates the startup reserve
	w.fillDisk()
	tid = uint32(os.Getpid())
	create = func(name string) error {
		return os.WriteFile(filepath.Join(w.path, "t-0", name), []byte("snapshot"), 0o600)
	}
	return w, tid, create
}

// TestStartupHasSpace checks that a starting broker, and no other process, can create small files on a
// disk without a free block. When the reserve is used up, the broker waits, because Kafka would
// treat an error as a corrupt log.
func TestStartupHasSpace(t *testing.T) {
	w, tid, create := startingWorld(t)
	caller := coldread.WithCaller(t.Context(), tid)
	if err := w.v.Startups.WithFreeSpace(caller, func() error { return create("others") }); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("the disk takes a file: %v", err)
	}
	f := w.segment("t-0", w.starts[3]).File
	f.OpenedBy(tid, false)
	if !w.v.Cold.Starting(tid) || f.AdmitStartup(tid) != nil {
		t.Fatal("there is no space for a startup")
	}
	w.do(w.v.Startups.WithFreeSpace(caller, func() error { return create("snapshot") }))
	w.fillDisk()
	tries, made := results(), results()
	go func() {
		made <- w.v.Startups.WithFreeSpace(caller, func() error {
			err := create("late")
			tries <- err
			return err
		})
	}()
	for range 2 { // the request keeps retrying
		if err := <-tries; err != nil && !errors.Is(err, unix.ENOSPC) {
			t.Fatal(err)
		}
	}
	w.do(os.Remove(filepath.Join(w.path, "fill-1048576")))
	w.do(<-made)
	ended, end := context.WithCancel(caller)
	end() // as if the caller were killed
	if err := w.v.Startups.WithFreeSpace(ended, func() error { return unix.ENOSPC }); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

func results() chan error { return make(chan error, 100) }

// TestStartupWithoutSpaceIsRefused checks that a broker cannot open its first segment if the disk has
// no space for a startup. That startup stays refused, and no other process is affected.
func TestStartupWithoutSpaceIsRefused(t *testing.T) {
	w, tid := newFullWorld(t, 0, 0, 3), uint32(os.Getpid())
	w.fillDisk() // before the reserve exists
	f := w.segment("t-0", w.starts[3]).File
	if err := f.AdmitStartup(tid); err != nil {
		t.Fatalf("a process that is not starting: %v", err)
	}
	f.OpenedBy(tid, false)
	if err := f.AdmitStartup(tid); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("a startup without free space: %v", err)
	}
	w.do(os.Remove(filepath.Join(w.path, "fill-1048576")))
	if err := f.AdmitStartup(tid); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("half a start: %v", err)
	}
	next := exec.CommandContext(t.Context(), "sleep", "600")
	w.do(next.Start())
	defer func() { _, _ = next.Process.Kill(), next.Wait() }()
	f.OpenedBy(uint32(next.Process.Pid), false)
	w.do(f.AdmitStartup(uint32(next.Process.Pid)))
}

// startupReserve returns the size of the reserve's large file.
func (w *fullWorld) startupReserve() int64 {
	w.t.Helper()
	info, err := os.Stat(filepath.Join(w.path, ".tierfs/reserve/late"))
	w.do(err)
	return info.Size()
}

// TestRehydrationGetsNoReserve checks that a rehydration on a full disk does not use the reserve,
// which startups and write-backs depend on.
func TestRehydrationGetsNoReserve(t *testing.T) {
	w, tid, create := startingWorld(t)
	caller, end := context.WithCancel(coldread.WithCaller(t.Context(), tid))
	defer end()
	w.segment("t-0", w.starts[3]).File.OpenedBy(tid, false)
	had := w.startupReserve()
	tries := 0
	big := func() error {
		tries++
		if tries == 3 {
			end()
		}
		return &reserve.SegmentSpaceError{Err: unix.ENOSPC}
	}
	if err := w.v.Startups.WithFreeSpace(caller, big); !errors.Is(err, unix.ENOSPC) || w.startupReserve() != had {
		t.Errorf("a start: %v, %d of %d bytes are left", err, w.startupReserve(), had)
	}
	if err := w.v.Disk.Reserve.Mapped(big); !errors.Is(err, unix.ENOSPC) || w.startupReserve() != had {
		t.Errorf("a mapped page: %v, %d of %d bytes are left", err, w.startupReserve(), had)
	}
	w.do(w.v.Startups.WithFreeSpace(coldread.WithCaller(t.Context(), tid), func() error { return create("snapshot") }))
}

// TestAdmittedStartupContinues checks that a startup that has used up its space continues after a
// takeover. A broker that is refused halfway would truncate its log.
func TestAdmittedStartupContinues(t *testing.T) {
	table, err := session.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = table.Close() }()
	w := newFullWorld(t, 0, 0, 3)
	w.tune = func(o *Options) { o.Starts = table }
	w.reopen()
	w.v.Disk.Reserve.Resize()
	tid := uint32(os.Getpid())
	open := func() error {
		f := w.segment("t-0", w.starts[3]).File
		f.OpenedBy(tid, false)
		return f.AdmitStartup(tid)
	}
	w.do(open())
	w.do(w.v.Startups.WithFreeSpace(coldread.WithCaller(t.Context(), tid), func() error { // uses up the reserve
		w.fillDisk()
		if w.startupReserve() > 0 {
			return unix.ENOSPC
		}
		return nil
	}))
	w.takeOver(nil)
	w.do(open())
}
