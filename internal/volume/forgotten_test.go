package volume

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/volume/history"
)

// These tests cover what incremental scans could miss, and what scans of names could misjudge.

// A segment whose rehydration was interrupted is listed for the evictor, although it was in the
// remote prefix at the last scan.
func TestInterruptedRehydrationIsListed(t *testing.T) { bubble(t, testInterruptedRehydrationIsListed) }

func testInterruptedRehydrationIsListed(t *testing.T) {
	w := newWorld(t, 4)
	for _, start := range w.starts[:3] {
		w.remote(start)
	}
	p, n := w.partition("t-0"), name(w.starts[1])
	if got := p.NotRemote(); len(got) != 1 {
		t.Fatalf("not remote: %v", got)
	}
	inWay := filepath.Join(w.path, "t-0", n)
	w.step = func(s string) {
		if s == "truncate:empty:done" {
			w.do(os.Mkdir(inWay, 0o700))
		}
	}
	if err := w.mutate(w.dir("t-0"), n, Mutation{Kind: Truncate}, truncate(0)); err == nil {
		t.Fatal("truncated")
	}
	w.step = nil
	w.do(os.Remove(inWay))
	segs := p.NotRemote()
	if len(segs) == 0 || segs[0].Start != w.starts[1] {
		t.Fatalf("not remote: %v", segs)
	}
	w.do(w.v.Transfers.Evict(t.Context(), p, segs[0]))
	w.wantState("t-0", w.starts[1], Remote)
	w.wantContent(w.dir("t-0"), n, w.logs[w.starts[1]])
}

// The registry keeps the entry for a marker that is written while objects are being deleted.
func TestUploadEndsDuringGarbageCollection(t *testing.T) {
	bubble(t, testUploadEndsDuringGarbageCollection)
}

func testUploadEndsDuringGarbageCollection(t *testing.T) {
	w := newWorld(t, 4)
	root, d := w.dir("."), w.dir("t-0")
	w.do(w.upload("t-0", w.starts[0]))
	w.do(w.delete(d, name(w.starts[0])))
	w.mkdir("u-0")
	w.do(w.create("u-0", name(w.starts[2])))
	moved, err := w.v.Transfers.Prepare(t.Context(), w.partition("t-0"), w.segment("t-0", w.starts[1]))
	w.do(err)
	defer moved.Close()
	for _, o := range moved.Objects {
		w.do(storetest.ErrOf(w.store.Put(t.Context(), o.Key, o.Body, objstore.PutOptions{IfAbsent: true, Metadata: o.Metadata})))
	}
	w.step = func(s string) {
		if s == "retire:delete" {
			w.step = nil
			w.do(moved.Commit())
			w.do(rename(second, func(w *world) string { return second(w) + history.DeletedSuffix })(w))
			w.do(w.v.Namespace.Rename(d, second(w)+history.DeletedSuffix, w.dir("u-0"), second(w), 0))
			w.empty("t-0")
			w.do(w.v.Namespace.Rmdir(root, "t-0"))
		}
	}
	w.collectAll()
	w.reopen()
	w.wantState("u-0", w.starts[1], Uploaded)
}

// Only the index indicates a hole, so only removing the index ends the hole.
func TestHoleOutlivesOtherFiles(t *testing.T) { bubble(t, testHoleOutlivesOtherFiles) }

func testHoleOutlivesOtherFiles(t *testing.T) {
	w := newWorld(t, 3)
	other := segment.FormatBaseOffset(w.starts[0]) + ".timeindex"
	w.write("t-0/"+other, []byte("x"))
	remoteOnly(w)
	w.close()
	w.do(os.Remove(filepath.Join(w.path, "t-0", backing.RemoteName(first(w)))))
	w.open()
	w.do(w.v.Namespace.Unlink(w.dir("t-0"), other))
	if got := w.partition("t-0").Holes(); !slices.Equal(got, w.starts[:1]) {
		t.Errorf("holes %v", got)
	}
}

// A segment that an operator has replaced with a symlink is not a hole.
func TestLinkedSegmentIsNoHole(t *testing.T) { bubble(t, testLinkedSegmentIsNoHole) }

func testLinkedSegmentIsNoHole(t *testing.T) {
	w := newWorld(t, 3)
	w.close()
	path := filepath.Join(w.path, "t-0", name(w.starts[0]))
	aside := filepath.Join(t.TempDir(), "aside")
	w.do(os.WriteFile(aside, w.logs[w.starts[0]], 0o600))
	w.do(os.Remove(path))
	w.do(os.Symlink(aside, path))
	w.open()
	p := w.partition("t-0")
	if got := p.Holes(); len(got) != 0 || p.scanForHoles() {
		t.Errorf("holes %v", got)
	}
}

// A segment that is deleted during a scan of its directory is not a hole at the next scan.
func TestSegmentRemovedDuringAScan(t *testing.T) { bubble(t, testSegmentRemovedDuringAScan) }

func testSegmentRemovedDuringAScan(t *testing.T) {
	w := newWorld(t, 4)
	p := w.partition("t-0")
	before, err := p.fileNames()
	w.do(err)
	version := p.segments.version
	w.do(w.delete(w.dir("t-0"), name(w.starts[0])))
	if p.updateHoles(backing.Holes(w.v.Table.Broker(), p.Path(), before), time.Now(), version) || p.scanForHoles() {
		t.Error("a hole")
	}
}

// The tombstone of a failed upload does not explain a missing segment if the marker of a later
// upload is still next to the index.
func TestHoleAfterAnUploadThatFailed(t *testing.T) { bubble(t, testHoleAfterAnUploadThatFailed) }

func testHoleAfterAnUploadThatFailed(t *testing.T) {
	w := newWorld(t, 3)
	u, err := w.v.Transfers.Prepare(t.Context(), w.partition("t-0"), w.segment("t-0", w.starts[0]))
	w.do(err)
	w.do(u.Abort())
	u.Close()
	w.do(w.upload("t-0", w.starts[0]))
	w.close()
	w.do(os.Remove(filepath.Join(w.path, "t-0", name(w.starts[0]))))
	w.open()
	if got := w.v.Damage.Missing(); len(got) != 1 || got[0].Record.UploadID == u.Record.UploadID {
		t.Errorf("the missing segments are %+v", got)
	}
	w.collectAll()
	if got := w.logObjects(); len(got) != 1 {
		t.Errorf("the store has %v", got)
	}
}
