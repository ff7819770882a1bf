package volume

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/reader"
)

// noTransaction is the first offset in the snapshot of a producer without an open transaction.
const noTransaction = 1<<64 - 1

// setSnapshot writes the snapshot at the start of segment i, with a transaction that began at first.
func (w *world) setSnapshot(i int, first uint64) {
	w.write("t-0/"+segment.FormatBaseOffset(w.starts[i])+".snapshot", snapshotOf(first))
}

func (w *world) evictFirst(segments int) {
	for _, start := range w.starts[:segments] {
		w.remote(start)
	}
}

func (w *world) failGets() {
	w.store.SetHook(func(_ context.Context, op, _ string) error {
		if op == "get" {
			return objstore.ErrTransient
		}
		return nil
	})
}

func (w *world) updateStartFiles() error {
	bounds, err := w.v.Table.Bounds()
	w.do(err)
	return w.v.Transfers.UpdateStartFiles(w.t.Context(), w.partition("t-0"), bounds)
}

// wantStartFiles checks that exactly these segments have a start file, and that each one serves the
// segment's first batch after a restart without the store and the cache.
func (w *world) wantStartFiles(segments ...int) {
	w.t.Helper()
	withCache(w)
	w.reopen()
	w.failGets()
	defer w.store.SetHook(nil)
	var got []int
	for i, start := range w.starts {
		if slices.Contains(w.listBacking("t-0"), backing.StartPrefix+segment.FormatBaseOffset(start)) {
			got = append(got, i)
			w.do(w.readAt(start, 0, 61))
		}
	}
	if !slices.Equal(got, segments) {
		w.t.Errorf("the segments %v have start files, want %v", got, segments)
	}
}

// An eviction keeps what Kafka looks up for an open transaction: its first batch, and the first batch
// of each later segment, to which retention may move the log start.
func TestEvictionKeepsOpenTransactions(t *testing.T) {
	runInBubble(t, "open", func(t *testing.T) {
		w := newWorld(t, 4)
		w.setSnapshot(3, w.starts[1]+1)
		w.evictFirst(3)
		w.wantStartFiles(1, 2)
	})
	runInBubble(t, "ended", func(t *testing.T) {
		w := newWorld(t, 4)
		w.setSnapshot(2, w.starts[1]+1)
		w.setSnapshot(3, noTransaction)
		w.evictFirst(3)
		w.wantStartFiles()
	})
	runInBubble(t, "ended above the recovery point", func(t *testing.T) {
		w := newWorld(t, 4)
		w.write("recovery-point-offset-checkpoint", fmt.Appendf(nil, "0\n1\nt 0 %d\n", w.starts[2]))
		w.setSnapshot(2, w.starts[1]+1)
		w.setSnapshot(3, noTransaction)
		w.evictFirst(2)
		w.wantStartFiles(1)
	})
}

// Segments that were evicted without start files get them, and lose them when the transaction ends.
func TestUpdateStartFiles(t *testing.T) { bubble(t, testUpdateStartFiles) }

func testUpdateStartFiles(t *testing.T) {
	w := newWorld(t, 4)
	w.evictFirst(3)
	w.setSnapshot(3, w.starts[1]+1)
	w.wantStartFiles()
	w.failGets()
	if w.updateStartFiles() == nil {
		t.Error("no error without the store")
	}
	w.store.SetHook(nil)
	w.do(w.updateStartFiles())
	w.wantStartFiles(1, 2)

	w.failGets()
	w.do(w.updateStartFiles()) // the files are up to date
	w.setSnapshot(3, noTransaction)
	w.do(w.updateStartFiles())
	w.wantStartFiles()
}

// After DeleteRecords, Kafka looks up the log start instead of the transaction's first offset.
func TestStartFileAtLogStart(t *testing.T) { bubble(t, testStartFileAtLogStart) }

func testStartFileAtLogStart(t *testing.T) {
	w := newWorld(t, 4)
	w.setSnapshot(3, 1)
	w.evictFirst(3)
	w.wantStartFiles(0, 1, 2)
	w.do(w.updateStartFiles())
	w.do(os.WriteFile(filepath.Join(w.path, reader.LogStartFile), fmt.Appendf(nil, "0\n1\nt 0 %d\n", w.starts[2]-1), 0o644))
	w.do(w.updateStartFiles())
	if got := w.segment("t-0", w.starts[1]).File.savedLookups(); !slices.Equal(got, []uint64{w.starts[2] - 1}) {
		t.Errorf("the start file has the offsets %v", got)
	}
	if w.segment("t-0", 0).File.savedLookups() != nil {
		t.Error("a segment below the log start keeps its start file")
	}
}
