package volume

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
	"github.com/tierfs/tierfs/internal/testutil/tiertest"
)

// pauseScan reopens the volume with the background scan paused until the returned function is called.
func (w *world) pauseScan() (resumeScan func()) {
	w.t.Helper()
	unblock := make(chan struct{})
	w.close()
	before := w.tune
	w.tune = func(o *Options) { o.Behind, o.scanGate = true, unblock }
	w.open()
	w.tune = before
	return func() {
		close(unblock)
		w.do(w.v.Scanner.Wait(w.t.Context()))
	}
}

// openGenerated opens a volume with many remote segments.
func openGenerated(t *testing.T, plan tiertest.Plan, opt Options) (root int, v *Volume) {
	t.Helper()
	path := t.TempDir()
	if err := tiertest.Generate(path, plan); err != nil {
		t.Fatal(err)
	}
	root, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Close(root) })
	opt.Root, opt.Store, opt.Prefix = root, bucket.Plain(sim.New(sim.Options{})), plan.Prefix
	if v, err = Open(t.Context(), opt); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = v.Close() })
	return root, v
}

func dirOf(t *testing.T, root int, name string) Dir {
	t.Helper()
	fd, err := unix.Openat(root, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Close(fd) })
	h, err := linux.HandleAt(fd, "")
	if err != nil {
		t.Fatal(err)
	}
	return Dir{FD: fd, Handle: h}
}

// A mount becomes ready without reading any marker, and a lookup scans only its own partition.
func TestOpenWithBackgroundScanReadsNoSegment(t *testing.T) {
	unblock := make(chan struct{})
	root, v := openGenerated(t, tiertest.Plan{Prefix: "p", Partitions: 5, Segments: 20}, Options{Behind: true, scanGate: unblock})
	if n, m := v.Table.files.Len(), len(v.Table.Partitions()); n != 0 || m != 0 || v.Scanner.Remaining() != 5 {
		t.Errorf("when it is ready, %d files and %d partitions are known, and %d directories are not read", n, m, v.Scanner.Remaining())
	}
	e, err := v.Namespace.Lookup(dirOf(t, root, "t-3"), backing.SegmentName(0))
	if err != nil {
		t.Fatal(err)
	}
	if e.Stat.Size != tiertest.SegmentSize || e.File.State() != Remote {
		t.Errorf("a segment is %v and has %d bytes", e.File.State(), e.Stat.Size)
	}
	e.File.Release()
	if n, ps := v.Table.files.Len(), v.Table.Partitions(); n != 21 || len(ps) != 1 || len(ps[0].Segments()) != 21 {
		t.Errorf("%d files and %d partitions are known", n, len(ps))
	}
	if _, ok := v.Table.PartitionOf("t-4"); !ok {
		t.Error("a partition that is asked for by its path is not there")
	}
	close(unblock)
	if err := v.Scanner.Wait(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n := len(v.Table.Partitions()); n != 5 || v.Scanner.Remaining() != 0 || v.Table.files.Len() != 5*21 {
		t.Errorf("%d partitions, %d files, %d directories are not read", n, v.Table.files.Len(), v.Scanner.Remaining())
	}
}

// Many goroutines list and change directories during the scan. Each of them sees only complete
// partitions.
func TestUseWhileDirectoriesAreRead(t *testing.T) {
	const partitions, segments = 30, 20
	root, v := openGenerated(t, tiertest.Plan{Prefix: "p", Partitions: partitions, Segments: segments}, Options{Behind: true})
	watch := v.Table.Watch()
	defer watch.Close()
	var dirs []Dir
	for i := range partitions {
		dirs = append(dirs, dirOf(t, root, fmt.Sprint("t-", i)))
	}
	number := seedtest.Seed(t)
	var all sync.WaitGroup
	for hand := range 4 {
		all.Go(func() {
			for _, i := range rand.New(rand.NewPCG(number, uint64(hand))).Perm(partitions) {
				e, err := v.Namespace.Lookup(dirs[i], backing.SegmentName(0))
				if err != nil {
					t.Error(err)
					continue
				}
				if s := e.File.State(); s != Remote {
					t.Errorf("a segment is %v", s)
				}
				e.File.Release()
				if hand > 0 {
					continue
				}
				fd, e, err := v.Namespace.Create(dirs[i], segment.FormatBaseOffset(1<<40)+".log", unix.O_RDWR, 0o644)
				if err != nil {
					t.Error(err)
					continue
				}
				_ = unix.Close(fd)
				e.File.Release()
			}
		})
	}
	all.Go(func() {
		for v.Scanner.Remaining() > 0 {
			for _, p := range watch.Take() {
				if n := len(p.NotUploaded()); n < 1 || n > 2 || len(p.Segments()) < segments+1 {
					t.Errorf("%s is seen with %d segments, %d of them not uploaded", p.Path(), len(p.Segments()), n)
				}
			}
			time.Sleep(time.Millisecond)
		}
	})
	all.Wait()
	if wrong := wrongTally(v); wrong != "" {
		t.Error(wrong)
	}
	for _, p := range v.Table.Partitions() {
		if n := len(p.Segments()); n != segments+2 {
			t.Errorf("%s has %d segments", p.Path(), n)
		}
	}
}

// A tombstone may refer to the only copy of a segment whose directory is not scanned yet.
func TestNothingIsDeletedBeforeAllIsRead(t *testing.T) {
	bubble(t, testNothingIsDeletedBeforeAllIsRead)
}

func testNothingIsDeletedBeforeAllIsRead(t *testing.T) {
	w := newWorld(t, 3)
	withCleaned(remoteOnly)(w)
	w.crashIn("rename:name", func() { _ = swapIn(w) })
	if len(w.listBacking(".tierfs/tombstones")) != 1 { // although nothing was replaced
		t.Fatal("there is no tombstone")
	}
	resumeScan := w.pauseScan()
	w.do(w.v.Owner.Check(t.Context()))
	w.collectAll()
	if len(w.logObjects()) != 1 {
		t.Fatal("the only copy was deleted")
	}
	resumeScan()
	w.collectAll()
	w.wantContent(w.dir("t-0"), first(w), firstLog(w))
	if got, want := w.logObjects(), w.liveObjects(); len(got) != 1 || got[0] != want[0] {
		t.Errorf("the store has %v, named are %v", got, want)
	}
}

// A remote file with hard links in two directories is usable only when both are scanned, because a
// change of one link changes the other.
func TestLinkedDirectoriesAreReadTogether(t *testing.T) {
	bubble(t, testLinkedDirectoriesAreReadTogether)
}

func testLinkedDirectoriesAreReadTogether(t *testing.T) {
	w := newWorld(t, 3)
	w.mkdir("u-0")
	w.remote(w.starts[0])
	e, err := w.v.Namespace.Lookup(w.dir("t-0"), first(w))
	w.do(err)
	other, err := w.v.Namespace.Link(e.File, w.dir("u-0"), first(w))
	w.do(err)
	other.File.Release()
	e.File.Release()
	resumeScan := w.pauseScan()
	d := w.dir("t-0")
	done := make(chan error)
	go func() { done <- write(w) }()
	synctest.Wait()
	select {
	case err := <-done:
		t.Fatalf("it was used before its other name was known: %v", err)
	default:
	}
	resumeScan()
	w.do(<-done)
	w.wantContent(d, first(w), changedLog(w))
	w.wantContent(w.dir("u-0"), first(w), changedLog(w))
}

// Renaming or removing a partition has the same result before and after its scan.
func TestMovedBeforeItIsRead(t *testing.T) { bubble(t, testMovedBeforeItIsRead) }

func testMovedBeforeItIsRead(t *testing.T) {
	w := newWorld(t, 3)
	w.remote(w.starts[0])
	resumeScan := w.pauseScan()
	root := w.dir(".")
	gone := "t-0.0123456789abcdef0123456789abcdef-delete"
	w.do(w.v.Namespace.Rename(root, "t-0", root, gone, 0))
	if w.partition(gone).Reason() == "" {
		t.Error("a deleted topic is still tiered")
	}
	w.empty(gone)
	w.do(w.v.Namespace.Rmdir(root, gone))
	resumeScan()
	if n := len(w.v.Table.Partitions()); n != 0 {
		t.Errorf("%d partitions are left", n)
	}
	w.do(w.v.Owner.Check(t.Context()))
	w.collectAll()
	if got := w.logObjects(); len(got) != 0 {
		t.Errorf("objects are left: %v", got)
	}
}
