package volume

import (
	"context"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// unlinkRemote evicts the first segment, opens it and removes its name. It returns the file, and a
// descriptor of its inode.
func (w *world) unlinkRemote() (*File, int) {
	w.t.Helper()
	w.remote(w.starts[0])
	e, err := w.v.Namespace.Lookup(w.dir("t-0"), name(w.starts[0]))
	w.do(err)
	e.File.Opened(true)
	fd, err := e.File.open(unix.O_RDWR)
	w.do(err)
	w.t.Cleanup(func() { _ = unix.Close(fd) })
	w.do(w.delete(w.dir("t-0"), name(w.starts[0])))
	return e.File, fd
}

func (w *world) wantNoTombstone() {
	w.t.Helper()
	if left := w.listBacking(".tierfs/tombstones"); len(left) > 0 {
		w.t.Errorf("tombstones are left: %v", left)
	}
}

// After a write into an unlinked segment, its object remains for the reads in flight.
func TestGracePeriodOfReadsInFlight(t *testing.T) { bubble(t, testGracePeriodOfReadsInFlight) }

func testGracePeriodOfReadsInFlight(t *testing.T) {
	w := newWorld(t, 3)
	f, fd := w.unlinkRemote()
	for _, stone := range w.v.Deletions.Pending() { // it was unlinked long ago
		w.v.Deletions.RestartGrace(stone.Record, time.Now().Add(-w.gracePeriod-time.Hour))
	}
	before := time.Now().Add(-time.Minute)
	if due, _ := w.v.Deletions.Due(before, 10); len(due) != 1 {
		t.Fatalf("due: %v", due)
	}
	listed, _ := w.v.Deletions.Due(before, 10)
	done, err := f.Mutate(context.Background(), Mutation{Kind: Write})
	w.do(err)
	w.do(overwrite(0, []byte("x"))(fd))
	done()
	if due, next := w.v.Deletions.Due(before, 10); len(due) != 0 || next.IsZero() {
		t.Errorf("its grace period did not restart: due %v, next %v", due, next)
	}
	f.Closed(true)
	if n, err := w.v.Collector.Collect(t.Context(), listed); n != 0 || err != nil {
		t.Errorf("a pass that had begun before deleted %d, %v", n, err)
	}
	w.collectAll()
	w.wantNoTombstone()
}

// A tombstone that is written again while it is being collected is tracked, and is removed later.
func TestTombstoneWrittenWhileItGoes(t *testing.T) {
	for _, at := range []string{"rehydrate:record", "rehydrate:record:done"} {
		runInBubble(t, at, func(t *testing.T) {
			w := newWorld(t, 3)
			f, _ := w.unlinkRemote()
			f.Closed(true)
			due, _ := w.v.Deletions.Due(time.Now().Add(24*time.Hour), 10)
			w.step = func(s string) {
				if s == at {
					w.step = nil
					w.do(w.v.Deletions.Remove(due[0]))
				}
			}
			w.do(w.v.Transfers.Rehydrate(t.Context(), f))
			if w.step != nil {
				t.Fatal("nothing was garbage-collected meanwhile")
			}
			w.collectAll()
			w.wantNoTombstone()
		})
	}
}
