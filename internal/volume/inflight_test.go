package volume

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/status"
)

// An eviction that failed after its rename is finished by the next one.
func TestEvictionResumesAfterAFailure(t *testing.T) { bubble(t, testEvictionResumesAfterAFailure) }

func testEvictionResumesAfterAFailure(t *testing.T) {
	w := newWorld(t, 2)
	w.do(w.upload("t-0", 0))
	w.crashIn("evict:dirsync", func() { _ = w.evict("t-0", 0) })
	w.wantState("t-0", 0, Evicting)
	w.do(w.evict("t-0", 0))
	w.wantState("t-0", 0, Remote)
	w.wantContent(w.dir("t-0"), backing.SegmentName(0), w.logs[0])
}

// A mutation in flight may change the data before or after a read of it, so that read cannot be
// trusted.
func TestNoTrustedReadDuringAMutation(t *testing.T) { bubble(t, testNoTrustedReadDuringAMutation) }

func testNoTrustedReadDuringAMutation(t *testing.T) {
	w := newWorld(t, 2)
	s := w.segment("t-0", 0)
	before, err := s.File.Usage()
	w.do(err)
	done, err := s.File.Mutate(context.Background(), Mutation{Kind: Write})
	w.do(err)
	w.wantRefused(w.upload("t-0", 0), status.ReasonWriting)
	use, err := s.File.Usage()
	w.do(err)
	if use.Size != before.Size {
		t.Fatalf("size %d, want %d", use.Size, before.Size)
	}
	fd, err := s.File.open(unix.O_RDWR)
	w.do(err)
	defer unix.Close(fd)
	w.do(overwrite(before.Size, w.logs[w.starts[1]])(fd))
	done()
	if use, err = s.File.Usage(); err != nil || use.Size != before.Size+int64(len(w.logs[w.starts[1]])) {
		t.Fatalf("size %d after the write, %v", use.Size, err)
	}
}

// An eviction was undone, but the fsync after the rename failed. Resuming the eviction must not
// truncate a file that is named N.log again.
func TestEvictionUndoneHalfWay(t *testing.T) { bubble(t, testEvictionUndoneHalfWay) }

func testEvictionUndoneHalfWay(t *testing.T) {
	w := newWorld(t, 3)
	start := w.starts[0]
	d := w.dir("t-0")
	w.do(w.upload("t-0", start))
	w.crashIn("evict:empty", func() { _ = w.evict("t-0", start) })
	w.wantState("t-0", start, Evicting)
	w.step = func(s string) {
		if s == "evict:back" {
			w.do(os.Rename(filepath.Join(w.path, "t-0", backing.RemoteName(name(start))), filepath.Join(w.path, "t-0", name(start))))
		}
	}
	write := func() error {
		return w.mutate(d, name(start), Mutation{Kind: Write}, overwrite(0, w.logs[start][:4]))
	}
	_ = write()
	w.step = nil
	w.do(write())
	_ = w.evict("t-0", start)
	w.reopen()
	w.wantContent(w.dir("t-0"), name(start), w.logs[start])
}

// A file that is named N.log is never truncated, whatever the segment table says.
func TestOwnNameIsNeverEmptied(t *testing.T) { bubble(t, testOwnNameIsNeverEmptied) }

func testOwnNameIsNeverEmptied(t *testing.T) {
	w := newWorld(t, 2)
	w.do(w.upload("t-0", 0))
	w.crashIn("evict:empty", func() { _ = w.evict("t-0", 0) })
	own := filepath.Join(w.path, "t-0", name(0))
	w.do(os.Rename(filepath.Join(w.path, "t-0", backing.RemoteName(name(0))), own))
	if err := w.evict("t-0", 0); err == nil {
		t.Error("it was evicted")
	}
	if b, err := os.ReadFile(own); err != nil || !bytes.Equal(b, w.logs[0]) {
		t.Errorf("it has %d bytes, %v", len(b), err)
	}
}

// The marker became a tombstone, but the fsync after the rename failed. The retry finds that the
// rename is done.
func TestTombstoneThatIsThereAlready(t *testing.T) { bubble(t, testTombstoneThatIsThereAlready) }

func testTombstoneThatIsThereAlready(t *testing.T) {
	w := newWorld(t, 3)
	start := w.starts[0]
	d := w.dir("t-0")
	asLast(uploaded)(w)
	rec := w.segment("t-0", start).Record
	w.do(os.Rename(filepath.Join(w.path, "t-0", backing.UploadedName(name(start))), filepath.Join(w.path, ".tierfs/tombstones", backing.UploadFile(rec))))
	w.do(w.mutate(d, name(start), Mutation{Kind: Write}, overwrite(0, w.logs[start][:4])))
	w.wantState("t-0", start, Local)
	w.do(w.delete(d, name(start)))
}

// A segment that is renamed over an uploaded one during its rehydration keeps its own
// bytes and can be written.
func TestRenameOfARehydratingSegmentOverAnUploadedOne(t *testing.T) {
	bubble(t, testRenameOfARehydratingSegmentOverAnUploadedOne)
}

func testRenameOfARehydratingSegmentOverAnUploadedOne(t *testing.T) {
	w := newWorld(t, 4)
	d := w.dir("t-0")
	a, b := w.starts[0], w.starts[1]
	w.remote(a)
	w.do(w.upload("t-0", b))
	w.do(w.v.Namespace.Rename(d, name(b), d, "x", 0)) // the marker moves with the file
	w.step = func(s string) {
		if s == "rehydrate:fill" {
			w.do(w.v.Namespace.Rename(d, name(a), d, "x", 0))
		}
	}
	w.do(w.v.Transfers.Rehydrate(t.Context(), w.segment("t-0", a).File))
	w.step = nil
	w.wantContent(d, "x", w.logs[a])
	w.do(w.mutate(d, "x", Mutation{Kind: Write}, overwrite(0, w.logs[a][:4])))
}

// A rename that fails after it has removed its target also removes the target from the segment
// table.
func TestRenameFailsBehindItsTarget(t *testing.T) { bubble(t, testRenameFailsBehindItsTarget) }

func testRenameFailsBehindItsTarget(t *testing.T) {
	w := newWorld(t, 4)
	d := w.dir("t-0")
	a, b := w.starts[0], w.starts[1]
	w.remote(a)
	w.step = func(s string) {
		if s == "rename:name" {
			w.do(os.Rename(filepath.Join(w.path, "t-0", backing.RemoteName(name(a))), filepath.Join(w.path, "t-0", "away")))
		}
	}
	if err := w.v.Namespace.Rename(d, name(a), d, name(b), 0); err == nil {
		t.Fatal("the rename succeeded")
	}
	_, err := w.v.Namespace.Lookup(d, name(b))
	for _, s := range w.partition("t-0").Segments() {
		if s.Start == b && err != nil {
			t.Errorf("the segment table has segment %d, a lookup gives %v", b, err)
		}
	}
}

// While an eviction waits for a reader, the broker deletes the later segments, so that the segment
// being evicted becomes the active one.
func TestEvictionOfWhatBecameActive(t *testing.T) { bubble(t, testEvictionOfWhatBecameActive) }

func testEvictionOfWhatBecameActive(t *testing.T) {
	w := newWorld(t, 2)
	start := w.starts[0]
	w.do(w.upload("t-0", start))
	src := w.segment("t-0", start).File.ReadLocation()
	p, s := w.partition("t-0"), w.segment("t-0", start)
	evicted, waits := make(chan error, 1), make(chan struct{})
	w.step = func(name string) {
		if name == "evict:times:done" {
			close(waits)
		}
	}
	go func() { evicted <- w.v.Transfers.Evict(t.Context(), p, s) }()
	<-waits
	w.do(w.delete(w.dir("t-0"), name(w.starts[1])))
	src.Release()
	w.wantRefused(<-evicted, status.ReasonActive)
}

// A truncation to 0 needs no data, and cancels a rehydration that is waiting for the store.
func TestTruncationEndsARehydration(t *testing.T) { bubble(t, testTruncationEndsARehydration) }

func testTruncationEndsARehydration(t *testing.T) {
	w := newWorld(t, 3)
	start := w.starts[0]
	d := w.dir("t-0")
	w.remote(start)
	waits := make(chan struct{})
	w.store.SetHook(func(ctx context.Context, op, _ string) error {
		if op != "get" {
			return nil
		}
		close(waits)
		<-ctx.Done()
		return ctx.Err()
	})
	filled := make(chan error, 1)
	f := w.segment("t-0", start).File
	go func() { filled <- w.v.Transfers.Rehydrate(context.Background(), f) }()
	<-waits
	f.mu.RLock()
	fill := f.transferInfo().rehydration
	f.mu.RUnlock()
	fd, err := f.open(unix.O_RDWR)
	w.do(err)
	defer unix.Close(fd)
	w.do(w.mutate(d, name(start), Mutation{Kind: Truncate}, truncate(0)))
	w.do(<-filled)
	fill.fd = fd // a download that notices the cancellation late must not write either
	if _, err := fill.Write([]byte("late")); err != errSuperseded {
		t.Errorf("a write-back: %v", err)
	}
	w.wantState("t-0", start, Uploaded)
	w.store.SetHook(nil)
	w.wantObjectKept(nil, w.logs[start])

	w.do(w.delete(d, name(start)))
	indexGone(w)
	w.collectAll()
	if got := w.logObjects(); len(got) != 0 {
		t.Errorf("objects leak: %v", got)
	}
}

// A disk error during the truncation leaves a segment with neither its data nor a marker in the
// inode. The next pass finishes the eviction.
func TestHalfEmptiedIsFinished(t *testing.T) { bubble(t, testHalfEmptiedIsFinished) }

func testHalfEmptiedIsFinished(t *testing.T) {
	w := newWorld(t, 3)
	start := w.starts[0]
	w.remote(start)
	f := w.segment("t-0", start).File
	w.do(func() error {
		fd, err := f.open(unix.O_RDWR)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		f.mu.Lock()
		defer f.mu.Unlock()
		if err := w.v.markers.copyMarkerOut("rehydrate:record", f, fd); err != nil {
			return err
		}
		return unix.Ftruncate(fd, 0)
	}())
	w.wantState("t-0", start, Rehydrating)
	w.wantContent(w.dir("t-0"), name(start), w.logs[start])
	w.do(w.evict("t-0", start))
	w.wantState("t-0", start, Remote)
	w.reopen()
	w.wantContent(w.dir("t-0"), name(start), w.logs[start])
}

// A segment that is shorter than a marker has its original size after a rehydration.
func TestRehydrateAShortSegment(t *testing.T) { bubble(t, testRehydrateAShortSegment) }

func testRehydrateAShortSegment(t *testing.T) {
	w := newWorld(t, 2)
	log, _, _ := segmenttest.Kafka(0, 1, 1, 1)
	if len(log) >= marker.Size {
		t.Fatalf("%d bytes are not short", len(log))
	}
	w.do(os.Remove(filepath.Join(w.path, "t-0", segment.FormatBaseOffset(0)+".index")))
	w.write("t-0/"+name(0), log)
	w.remote(0)
	w.do(w.v.Transfers.Rehydrate(t.Context(), w.segment("t-0", 0).File))
	w.wantContent(w.dir("t-0"), name(0), log)
}

// Errors about tierfs' own files must not look like errors about the name in the broker's request.
func TestErrorsOfHiddenFiles(t *testing.T) {
	for what, do := range map[string]func(w *world, d Dir) error{
		"write": func(w *world, d Dir) error {
			return w.mutate(d, name(0), Mutation{Kind: Write}, overwrite(0, w.logs[0][:4]))
		},
		"unlink": func(w *world, d Dir) error { return w.unlinkInSwap(d, name(0)) },
		"rename": func(w *world, d Dir) error {
			w.write("t-0/swap", nil)
			return w.v.Namespace.Rename(d, "swap", d, name(0), 0)
		},
	} {
		runInBubble(t, what, func(t *testing.T) {
			w := newWorld(t, 2)
			asLast(uploaded)(w) // each operation then needs a tombstone
			w.do(os.Remove(filepath.Join(w.path, "t-0", backing.UploadedName(name(0)))))
			if err := do(w, w.dir("t-0")); !errors.Is(err, unix.EIO) || isNotExist(err) {
				t.Errorf("got %v, want EIO", err)
			}
			w.wantContent(w.dir("t-0"), name(0), w.logs[0])
		})
	}
}

// A directory can be removed while an upload writes the partition's state file into it.
func TestRmdirDuringTheFirstUpload(t *testing.T) { bubble(t, testRmdirDuringTheFirstUpload) }

func testRmdirDuringTheFirstUpload(t *testing.T) {
	w := newWorld(t, 1)
	w.empty("t-0")
	w.write("t-0/.tierfs-partition", []byte("{}"))
	times := 0
	w.step = func(s string) {
		if s == "rmdir" && times < 3 {
			times++
			w.write("t-0/.tierfs-partition", []byte("{}"))
		}
	}
	w.do(w.v.Namespace.Rmdir(w.dir("."), "t-0"))
}

// An upload whose marker cannot be written leaves a tombstone, and the segment can be uploaded
// later.
func TestCommitFails(t *testing.T) { bubble(t, testCommitFails) }

func testCommitFails(t *testing.T) {
	w := newWorld(t, 2)
	w.step = func(s string) {
		if s == "upload:record" { // any earlier, and the upload would be refused
			w.mkdir("t-0/" + backing.UploadedName(name(0)))
		}
	}
	if err := w.upload("t-0", 0); err == nil {
		t.Fatal("the upload succeeded")
	}
	w.step = nil
	w.wantState("t-0", 0, Local)
	if len(w.v.Deletions.Pending()) != 1 || len(w.listBacking(".tierfs/intents")) != 0 {
		t.Errorf("tombstones %v, intents %v", w.v.Deletions.Pending(), w.listBacking(".tierfs/intents"))
	}
	w.do(os.Remove(filepath.Join(w.path, "t-0", backing.UploadedName(name(0)))))
	w.remote(0)
	w.collectAll()
	w.wantContent(w.dir("t-0"), name(0), w.logs[0])
}
