package volume

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// A read of one partition prefetches the oldest records, or those with the same timestamp, in the
// other partitions if they are remote. A partition whose prefetch was not used is skipped.
func TestPrefetchTargets(t *testing.T) { bubble(t, testPrefetchTargets) }

func testPrefetchTargets(t *testing.T) {
	w := newWorld(t, 3)
	w.mkdir("t-1")
	next := uint64(0)
	for range 3 {
		w.addSegment("t-1", &next)
	}
	w.starts = w.starts[:3]
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		w.write(name, []byte("0\n2\nt 0 1000000\nt 1 1000000\n"))
	}
	w.reopen()
	for _, dir := range []string{"t-0", "t-1"} {
		for _, start := range w.starts[:2] {
			entry := binary.BigEndian.AppendUint64(nil, uint64(segmenttest.Time(start).UnixMilli()))
			w.write(fmt.Sprintf("%s/%020d.timeindex", dir, start), binary.BigEndian.AppendUint32(entry, 0))
			w.do(w.upload(dir, start))
			w.do(w.evict(dir, start))
		}
	}
	other := w.partition("t-1")
	for _, tc := range []struct {
		segment int
		off     int64
	}{{0, 0}, {1, 0}, {1, 4096}} {
		r, ok := w.segment("t-0", w.starts[tc.segment]).File.tryRemoteObject()
		r.partition = w.partition("t-0")
		sibling, _ := w.segment("t-1", w.starts[tc.segment]).File.tryRemoteObject()
		want, err := w.v.reader.Object(sibling.segment)
		w.do(err)
		// The third case shares the second's backoff, so a read resets it. The second case needs no
		// reset, because the backoff for the oldest record is independent of the one for a time.
		if tc.off > 0 {
			other.backoffs.NoteRead()
			time.Sleep(31 * time.Second)
		}
		if got, want := r.isOldestRecord(tc.off), tc.segment == 0; got != want {
			t.Errorf("segment %d at %d is the oldest record: %v", tc.segment, tc.off, got)
		}
		targets := r.prefetchTargets(tc.off)
		if !ok || len(targets) != 1 || targets[0].Object.Key != want.Key {
			t.Fatalf("segment %d at %d: %+v, want %s", tc.segment, tc.off, targets, want.Key)
		}
		if again := r.prefetchTargets(tc.off); len(again) != 1 {
			t.Errorf("nothing was fetched, and the partition is left out")
		}
		if !targets[0].Claim() || targets[0].Claim() {
			t.Error("a place must be fetched once")
		}
		again := r.prefetchTargets(tc.off)
		if isKept := len(again) > 0; isKept != (tc.segment == 0) || (isKept && again[0].Claim()) {
			t.Errorf("segment %d: the targets during the backoff are %+v", tc.segment, again)
		}
		time.Sleep(time.Minute) // the backoff for the oldest record
		again = r.prefetchTargets(tc.off)
		if claimed := len(again) > 0 && again[0].Claim(); claimed != (tc.segment == 0) {
			t.Errorf("segment %d: the targets after the short backoff are %+v", tc.segment, again)
		}
	}
}
