package volume

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/volume/history"
	"github.com/tierfs/tierfs/metrics/status"
)

// This file has the helpers for the two outcomes of a change of an uploaded segment. The last segment
// of a log loses its object, and a sealed segment keeps it.

// truncateLog removes all segments after the first, as Kafka does before it truncates that one.
func truncateLog(w *world) (err error) {
	d := w.dir("t-0")
	for _, start := range w.starts[1:] {
		for _, n := range []string{name(start), segment.FormatBaseOffset(start) + ".index"} {
			err = errors.Join(err, w.v.Namespace.Rename(d, n, d, n+history.DeletedSuffix, 0), w.v.Namespace.Unlink(d, n+history.DeletedSuffix))
		}
	}
	return err
}

// removeLater is truncateLog for the preparation of a test, which then expects no later segment.
func removeLater(w *world) {
	w.t.Helper()
	w.do(truncateLog(w))
	for _, start := range w.starts[1:] {
		delete(w.logs, start)
	}
}

// asLast makes the first segment the last of its log, after prepare has brought it into its state.
func asLast(prepare func(*world)) func(*world) { return both(prepare, removeLater) }

// truncatedByBroker leaves a tombstone for the first segment's object.
func truncatedByBroker(w *world) {
	asLast(uploaded)(w)
	w.do(write(w))
}

// overwritten leaves the first segment as a suspect.
func overwritten(w *world) {
	uploaded(w)
	w.do(write(w))
}

// withResize gives the volume the write-back cache, with which a repair restores the file's size through
// the mount.
func withResize(w *world) {
	before := w.tune
	w.tune = func(o *Options) {
		if before != nil {
			before(o)
		}
		o.Writeback = true
		o.Flush = func(context.Context, string, uint64) error { return nil }
		o.Resize = func(_ context.Context, _ string, _ uint64, size int64) error {
			return mutation(Truncate, size, truncate(size))(w)
		}
	}
	w.reopen()
}

// suspectAt returns the segment of t-0 with a base offset, if it is a suspect.
func (w *world) suspectAt(start uint64) (Suspect, bool) {
	all := w.v.Damage.List()
	i := slices.IndexFunc(all, func(s Suspect) bool { return s.Partition.Path() == "t-0" && s.Start == start })
	if i < 0 {
		return Suspect{}, false
	}
	return all[i], true
}

// examineFirst examines the first segment if it is a suspect.
func examineFirst(w *world) error {
	s, ok := w.suspectAt(w.starts[0])
	if !ok {
		return nil
	}
	return w.v.Damage.Examine(w.t.Context(), s)
}

// repairFirst repairs the first segment for an operator, and fails if it is not damaged.
func repairFirst(w *world) error {
	s, ok := w.suspectAt(w.starts[0])
	if !ok {
		return errors.New("the segment is no suspect")
	}

	repaired, err := w.v.Transfers.Repair(w.t.Context(), s, true)
	if err == nil && !repaired {
		return errors.New("the segment was not repaired")
	}
	return err
}

// wantObjectKept checks that the first segment has the content now, while its marker names an object
// with the original bytes that no garbage collection removes.
func (w *world) wantObjectKept(now, original []byte) {
	w.t.Helper()
	w.wantContent(w.dir("t-0"), first(w), now)
	w.collectAll()

	rec, ok := w.segment("t-0", w.starts[0]).File.Record()
	if !ok {
		w.t.Fatal("the segment has lost its marker")
	}
	key, err := w.v.registry.Key(rec, bucket.LogSuffix)
	w.do(err)
	if stored, _ := w.store.Bytes(key); !bytes.Equal(stored, original) {
		w.t.Fatalf("the object has %d bytes that are not the original %d", len(stored), len(original))
	}
}

// wantRepairable checks that the damaged first segment keeps its object, that no eviction discards
// what was written, and that a repair brings the original bytes back.
func (w *world) wantRepairable(now, original []byte) {
	w.t.Helper()
	w.wantRefused(evictFirst(w), status.ReasonDamaged)
	w.wantState("t-0", w.starts[0], Uploaded)
	w.wantObjectKept(now, original)

	w.do(repairFirst(w))
	w.wantState("t-0", w.starts[0], Remote)
	w.wantObjectKept(original, original)
	if _, ok := w.suspectAt(w.starts[0]); ok {
		w.t.Error("the repaired segment is still a suspect")
	}
}
