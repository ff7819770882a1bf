package volume

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/metrics/status"
)

// A finding applies only while the next segment begins where it did. The broker may truncate the log
// to the end of a damaged segment and roll it there, without a write to that segment.
func TestFindingEndsWithItsSuccessor(t *testing.T) { bubble(t, testFindingEndsWithItsSuccessor) }

func testFindingEndsWithItsSuccessor(t *testing.T) {
	w := newWorld(t, 3)
	uploaded(w)
	size := int64(secondBatch(w))
	w.do(mutation(Truncate, size, truncate(size))(w))
	w.do(examineFirst(w))
	damaged, _ := w.suspectAt(0)
	if !damaged.Damaged {
		t.Fatalf("%+v", damaged)
	}

	removeLater(w)
	w.do(w.create("t-0", name(5)))
	if s, _ := w.suspectAt(0); s.Examined {
		t.Error("the segment is not examined again")
	}

	// The object has offsets that the new segment has too.
	if repaired, _ := w.v.Transfers.Repair(t.Context(), damaged, true); repaired {
		t.Error("the broker's truncation was undone")
	}
	w.do(examineFirst(w))
	w.wantState("t-0", 0, Local)
	w.wantContent(w.dir("t-0"), first(w), firstLog(w)[:size])
}

// A repair waits for the store before it restores the file's size. Log recovery may make the file the
// active segment meanwhile, which must then keep its size.
func TestRepairDoesNotResizeTheActiveSegment(t *testing.T) {
	bubble(t, testRepairDoesNotResizeTheActiveSegment)
}

func testRepairDoesNotResizeTheActiveSegment(t *testing.T) {
	w := newWorld(t, 3)
	withResize(w)
	uploaded(w)
	size := int64(secondBatch(w))
	w.do(mutation(Truncate, size+10, truncate(size+10))(w))

	w.step = func(s string) {
		if s == "evict:resize" {
			w.step = nil
			w.do(mutation(Truncate, size, truncate(size))(w))
			removeLater(w)
		}
	}
	w.wantRefused(repairFirst(w), status.ReasonChanged)
	w.wantContent(w.dir("t-0"), first(w), firstLog(w)[:size])
}

// A marker that was written for a failed replacement does not stay next to the remote segment.
func TestFailedReplacementLeavesNoMarker(t *testing.T) {
	bubble(t, testFailedReplacementLeavesNoMarker)
}

func testFailedReplacementLeavesNoMarker(t *testing.T) {
	w := newWorld(t, 3)
	withSwap(remoteOnly)(w)
	w.step = func(s string) {
		if s == "rename:name" {
			w.do(os.Remove(filepath.Join(w.path, "t-0", "swap")))
		}
	}
	if err := replace(w); err == nil {
		t.Fatal("the rename has succeeded")
	}

	w.wantObjectKept(firstLog(w), firstLog(w))
	if names := w.listBacking("t-0"); slices.Contains(names, backing.UploadedName(first(w))) {
		t.Errorf("backing files: %v", names)
	}
}

// sharedAndDamaged sets up a damaged segment in a volume that has changed its owner.
func sharedAndDamaged(w *world) {
	overwritten(w)
	claimed(w)
	w.do(w.v.owned.NoteTakeover(time.Now()))
}

// A damaged segment cannot be uploaded again, so it needs a new reference as an evicted one does.
func TestDamagedSegmentRenewsItsReference(t *testing.T) {
	bubble(t, testDamagedSegmentRenewsItsReference)
}

func testDamagedSegmentRenewsItsReference(t *testing.T) {
	all := replicas(t, 2, 3)
	w, other := all[0], all[1]
	sharedAndDamaged(w)
	other.remote(0)
	old := w.segment("t-0", 0).Record
	w.reopen()
	w.do(w.v.Renewer.Renew(t.Context()))

	reg, err := w.v.registry.Lookup(old)
	w.do(err)
	w.do(w.store.Delete(t.Context(), bucket.Stem(reg.Stem(old)).Ref(old.RefID))) // as the previous owner would
	other.do(unlink(other))
	indexGone(other)
	other.collectAll()

	w.reopen()
	w.wantRepairable(changedLog(w), firstLog(w))
}

// A suspect that has lost its segment's name cannot be examined, and must not stop the renewal.
func TestRenamedSuspectRenewsItsReference(t *testing.T) {
	bubble(t, testRenamedSuspectRenewsItsReference)
}

func testRenamedSuspectRenewsItsReference(t *testing.T) {
	w := replicas(t, 1, 3)[0]
	sharedAndDamaged(w)
	old := w.segment("t-0", 0).Record
	w.do(rename(first, deleted)(w))
	w.do(w.v.Renewer.Renew(t.Context()))

	w.do(rename(deleted, first)(w))
	if w.segment("t-0", 0).Record.RefID == old.RefID {
		t.Error("the segment has its old reference")
	}
	w.wantRepairable(changedLog(w), firstLog(w))
}
