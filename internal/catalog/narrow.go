package catalog

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
)

// A command may use less than all that the store has. The methods in this file replace a reader's log by
// a changed copy, so they must not run while another goroutine uses the reader.

func (r *Reader) narrow(change func(*Log)) {
	l := *r.Log
	change(&l)
	r.Log = &l
}

// EndBefore leaves out the segments and the batches of the tail that have records at or after an
// offset. A log that loses a segment also loses its whole tail.
func (r *Reader) EndBefore(offset uint64) {
	r.narrow(func(l *Log) { l.endBefore(offset) })
}

// TruncateAtGap ends the log before its first gap or conflict.
func (r *Reader) TruncateAtGap() {
	if losses := Losses(r.findings); len(losses) > 0 {
		r.EndBefore(losses[0].From)
	}
}

// IgnoreRunning forgets the running replicas, for a caller that cannot fetch from them.
func (r *Reader) IgnoreRunning() {
	r.narrow(func(l *Log) { l.Running = nil })
}

// StartAtZero moves a log without segments to offset 0.
func (r *Reader) StartAtZero() {
	r.narrow(func(l *Log) { l.Start, l.Next = 0, 0 })
}

// StartAfterGaps removes the segments before the last gap that has segments after it. Iggy fences a
// log with a gap.
func (r *Reader) StartAfterGaps() {
	for _, f := range slices.Backward(r.Findings()) {
		i := slices.IndexFunc(r.Segments, func(s *Segment) bool { return s.Start > f.To })
		if f.Kind != Gap || i < 0 {
			continue
		}
		if i > 0 {
			r.add(Cut, r.Start, r.Segments[i-1].End, "--gaps keep leaves out offsets %d to %d, because Iggy cannot skip the gap after them. Their objects stay in the store", r.Start, r.Segments[i-1].End)
		}
		r.narrow(func(l *Log) {
			l.Segments = l.Segments[i:]
			l.Start = l.Segments[0].Start
		})
		return
	}
}

// EndAtSnapshot drops the last segment if that gives the log a producer snapshot at its end: the
// snapshot of a segment's base offset is among its index files. A log with a tail stays as it is.
func (r *Reader) EndAtSnapshot(ctx context.Context) error {
	if r.Kafka().HasSnapshot() || len(r.Segments) == 0 || r.Tail != nil {
		return nil
	}
	last := r.Segments[len(r.Segments)-1]
	files, err := r.copies.storedSidecars(ctx, last)
	if snapshot := files[bucket.SnapshotSuffix]; len(snapshot) > 0 {
		r.endWithSnapshot(last.Start, snapshot)
	} else if err == nil {
		err = r.endAtAttachedSegment(ctx)
	}
	if errors.Is(err, errSidecar) {
		return nil
	}
	return err
}

// endAtAttachedSegment ends a log before its last attached segment, with a producer snapshot that has
// only the open transactions. The first snapshot of an attached topic is at the attached end, which
// no manifest has until a replica has uploaded the few segments that the attach wrote locally.
func (r *Reader) endAtAttachedSegment(ctx context.Context) error {
	if r.Compacted { // the log cleaner may have removed the marker of an open transaction
		return nil
	}
	for _, s := range slices.Backward(r.Segments[max(1, len(r.Segments)-maxReplayed):]) {
		if s.shift == 0 {
			continue
		}
		open, known, err := r.Transactions.openAtStart(ctx, s)
		mayNeverEnd := len(open) > 0 && open[0].FirstOffset < r.Start // an attach need not abort it
		if known && !mayNeverEnd {
			r.endWithSnapshot(s.Start, kafka.SnapshotOf(open))
		}
		return err
	}
	return nil
}

// endWithSnapshot ends the log at an offset, whose producer snapshot the caller has found.
func (r *Reader) endWithSnapshot(offset uint64, snapshot []byte) {
	r.narrow(func(l *Log) {
		l.kafka.snapshots.at = maps.Clone(l.kafka.snapshots.at)
		l.kafka.snapshots.at[offset] = snapshot
		l.endBefore(offset)
	})
}
