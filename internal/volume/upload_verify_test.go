package volume

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/metrics/status"
)

// makeDirty writes to a file through the volume and does not close it.
func (w *world) makeDirty(name string) {
	w.t.Helper()
	e, err := w.v.Namespace.Lookup(w.dir("t-0"), name)
	w.do(err)
	defer e.File.Release()
	e.File.Opened(true)
	done, err := e.File.Mutate(w.t.Context(), Mutation{Kind: Write})
	w.do(err)
	done()
}

// A Verified that is closed without an upload leaves no descriptor, intent or tombstone.
func TestVerificationLeavesNothing(t *testing.T) { bubble(t, testVerificationLeavesNothing) }

func testVerificationLeavesNothing(t *testing.T) {
	w := newWorld(t, 3)
	verified, err := w.v.Transfers.Verify(t.Context(), w.partition("t-0"), w.segment("t-0", w.starts[0]))
	w.do(err)
	if len(verified.u.fds) == 0 {
		t.Error("a verified segment has no open descriptor")
	}
	verified.Close()
	if n := len(verified.u.fds); n != 0 || len(w.listBacking(".tierfs/intents")) != 0 || len(w.v.Deletions.Pending()) != 0 {
		t.Errorf("%d descriptors, intents %v, tombstones %v", n, w.listBacking(".tierfs/intents"), w.v.Deletions.Pending())
	}
}

// A segment that the broker deletes after the uploader has listed it is not uploaded again,
// although its state returns to Local and an open descriptor keeps its data readable.
func TestDeletedSegmentIsNotUploaded(t *testing.T) { bubble(t, testDeletedSegmentIsNotUploaded) }

func testDeletedSegmentIsNotUploaded(t *testing.T) {
	w := newWorld(t, 3)
	listed := w.segment("t-0", w.starts[0])
	w.do(w.upload("t-0", listed.Start))
	open, err := os.Open(filepath.Join(w.path, "t-0", listed.Name()))
	w.do(err)
	defer open.Close()
	w.do(w.delete(w.dir("t-0"), listed.Name()))
	w.wantRefused(w.uploadSegment(w.partition("t-0"), listed), status.ReasonGone)
	if objects, tombstones := w.logObjects(), w.v.Deletions.Pending(); len(objects) != 1 || len(tombstones) != 1 {
		t.Errorf("one upload left the objects %v and %d tombstones", objects, len(tombstones))
	}
}

// TestVerificationIsChecked checks that a Verified is valid only while the verified files are unchanged.
func TestVerificationIsChecked(t *testing.T) {
	log := func(w *world) string { return segment.FormatBaseOffset(w.starts[0]) + ".log" }
	index := func(w *world) string { return segment.FormatBaseOffset(w.starts[0]) + ".index" }
	for _, c := range []struct {
		name   string
		change func(w *world)
		why    layout.Reason // empty if the Verified is still valid
	}{
		{"nothing happens", func(*world) {}, ""},
		{"the one behind is uploaded", func(w *world) { w.do(w.upload("t-0", w.starts[1])) }, ""},
		{"it is written", func(w *world) {
			w.do(w.mutate(w.dir("t-0"), log(w), Mutation{Kind: Write}, overwrite(0, nil)))
		}, status.ReasonChanged},
		{"it is uploaded", func(w *world) { w.do(w.upload("t-0", w.starts[0])) }, status.ReasonUploaded},
		{"the index is being written", func(w *world) { w.makeDirty(index(w)) }, status.ReasonSidecar},
		{"the index is replaced", func(w *world) {
			path := filepath.Join(w.path, "t-0", index(w))
			b, err := os.ReadFile(path)
			w.do(err)
			w.do(os.WriteFile(path+".new", b, 0o644))
			w.do(os.Rename(path+".new", path))
		}, status.ReasonChanged},
		{"the index goes", func(w *world) { w.do(os.Remove(filepath.Join(w.path, "t-0", index(w)))) }, status.ReasonChanged},
		{"another file comes", func(w *world) {
			w.write("t-0/"+segment.FormatBaseOffset(w.starts[0])+".timeindex", make([]byte, 12))
		}, status.ReasonChanged},
	} {
		runInBubble(t, c.name, func(t *testing.T) {
			w := newWorld(t, 3)
			verified, err := w.v.Transfers.Verify(t.Context(), w.partition("t-0"), w.segment("t-0", w.starts[0]))
			w.do(err)
			c.change(w)
			before := len(w.listBacking(".tierfs/intents"))
			u, err := verified.Begin()
			if c.why == "" {
				w.do(err)
				w.do(u.Abort())
				u.Close()
				return
			}
			w.wantRefused(err, c.why)
			if n := len(verified.u.fds); n != 0 || len(w.listBacking(".tierfs/intents")) != before {
				t.Errorf("%d descriptors or an intent are left", n)
			}
		})
	}
}

// A follower may truncate its log and fetch other records after the uploader has listed a segment. With
// the listed end, the new content would count as corrupt, or the active segment would be uploaded.
func TestSegmentIsNotUploadedWithAnOutdatedEnd(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, 2)
		listed := w.segment("t-0", w.starts[0])
		for _, later := range w.starts[1:] {
			w.do(w.v.Namespace.Unlink(w.dir("t-0"), w.segment("t-0", later).Name()))
			w.wantRefused(w.uploadSegment(w.partition("t-0"), listed), status.ReasonChanged)
		}
		if objects := w.logObjects(); len(objects) != 0 {
			t.Errorf("the store has %v", objects)
		}
	})
}
