package volume

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/metrics/status"
)

func endTiering(w *world) error { return w.partition("t-0").EndTiering() }

func discardUpload(w *world) error {
	return w.v.Transfers.DiscardUpload(w.segment("t-0", w.starts[0]).File)
}

// turnTieringOff takes a segment through the steps of turning tiering off for its topic.
func turnTieringOff(w *world) error {
	if err := endTiering(w); err != nil {
		return err
	}
	if err := w.v.Transfers.RehydrateOnRequest(w.t.Context(), w.segment("t-0", w.starts[0]).File, nil); err != nil {
		return err
	}
	return discardUpload(w)
}

// An upload that is in flight when tiering is turned off must not leak an object.
func TestEndTieringDuringUpload(t *testing.T) { bubble(t, testEndTieringDuringUpload) }

func testEndTieringDuringUpload(t *testing.T) {
	w := newWorld(t, 3)
	err := verifiedUpload(0, endTiering)(w)
	if r := (*Refused)(nil); !errors.As(err, &r) || r.Reason != status.ReasonTieringOff {
		t.Errorf("the upload ended with %v", err)
	}
	w.wantState("t-0", w.starts[0], Local)
	if n := len(w.v.Deletions.Pending()); n != 1 {
		t.Errorf("%d tombstones", n)
	}
}

// If turning tiering off cannot be persisted, tiering continues, and a retry can turn it off.
func TestEndTieringFails(t *testing.T) { bubble(t, testEndTieringFails) }

func testEndTieringFails(t *testing.T) {
	w := newWorld(t, 3)
	hidden := filepath.Join(w.path, "t-0", backing.PartitionFile)
	w.do(os.Mkdir(hidden, 0o755))
	if err := endTiering(w); err == nil || w.partition("t-0").Reason() != "" {
		t.Errorf("%v, the partition's reason is %q", err, w.partition("t-0").Reason())
	}
	w.do(os.Remove(hidden))
	w.do(endTiering(w))
	w.reopen()
	if why := w.partition("t-0").Reason(); why != status.ReasonTieringOff {
		t.Errorf("after a restart: %q", why)
	}
}

// A partition that was added while another version served the volume inherits that tiering is off
// for its topic.
func TestEndTieringLater(t *testing.T) { bubble(t, testEndTieringLater) }

func testEndTieringLater(t *testing.T) {
	w := newWorld(t, 3)
	w.do(endTiering(w))
	w.close()
	w.mkdir("t-1")
	w.mkdir("u-0")
	w.write("t-1/"+first(w), firstLog(w))
	w.write("u-0/"+first(w), firstLog(w))
	w.open()
	w.v.Table.Watch().Close()
	if why, other := w.partition("t-1").Reason(), w.partition("u-0").Reason(); why != status.ReasonTieringOff || other != "" {
		t.Errorf("got %q, and %q for another topic", why, other)
	}
}

// A rehydration cancels an eviction that is waiting for its last reader.
func TestRehydrateEvicting(t *testing.T) { bubble(t, testRehydrateEvicting) }

func testRehydrateEvicting(t *testing.T) {
	w := newWorld(t, 3)
	evicting(w)
	f := w.segment("t-0", w.starts[0]).File
	w.do(w.v.Transfers.RehydrateOnRequest(t.Context(), f, nil))
	w.wantState("t-0", w.starts[0], Uploaded)
	w.wantContent(w.dir("t-0"), first(w), firstLog(w))
	if f.RehydrationRequested().IsZero() {
		t.Error("retention would evict it at once")
	}
}

// An operator turns tiering on again by removing the state files of the topic's partitions while
// the volume is unmounted.
func TestTieringAgain(t *testing.T) { bubble(t, testTieringAgain) }

func testTieringAgain(t *testing.T) {
	w := newWorld(t, 3)
	remoteOnly(w)
	w.do(turnTieringOff(w))
	w.close()
	w.do(os.Remove(filepath.Join(w.path, "t-0", backing.PartitionFile)))
	w.open()
	w.remote(w.starts[0])
	w.wantContent(w.dir("t-0"), first(w), firstLog(w))
}

// A topic that was created while another version served the volume is not tiered either.
func TestTieringOffForTheVolume(t *testing.T) { bubble(t, testTieringOffForTheVolume) }

func testTieringOffForTheVolume(t *testing.T) {
	w := newWorld(t, 3)
	w.do(backing.SetTieringOff(w.v.Disk.State))
	w.reopen()
	w.v.Table.Watch().Close()
	if why := w.partition("t-0").Reason(); why != status.ReasonTieringOff {
		t.Errorf("got %q", why)
	}
}
