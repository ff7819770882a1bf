package volume

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/status"
)

// Segment is a snapshot of one segment of a partition.
type Segment struct {
	File  *File
	Start uint64
	// Next is the base offset of the next segment. The active segment has no next segment.
	Next   uint64
	Active bool
	State  State
	Record marker.Marker // the marker; valid unless State is Local or Quarantined
	// Empty is set if the segment is sealed and has no data, so that there is nothing to upload or
	// evict.
	Empty bool
}

// Name returns the segment's file name as the broker sees it.
func (s Segment) Name() string { return backing.SegmentName(s.Start) }

// CountsAsUploaded reports whether the segment counts as uploaded, because an object has its data
// or because it is empty.
func (s Segment) CountsAsUploaded() bool { return hasObject(s.State) || s.Empty }

func hasObject(s State) bool { return s != Local && s != Quarantined }

// Anomaly returns what is abnormal about an uploaded segment: it failed verification, or it
// overlaps the next segment. The result is empty for a normal segment, and for one without an
// object.
func (s Segment) Anomaly() layout.Reason {
	switch {
	case !hasObject(s.State):
	case s.Record.Flags&marker.FlagBlockChecksums != 0:
		return status.ReasonUnverified
	case !s.Active && s.Record.End >= s.Next:
		return layout.Overlap
	}
	return ""
}

// RecordTimes returns the timestamps of a segment's first and last record, according to its batches.
// For a segment without an object, last is the time of the last write. Unknown times are zero.
func (t *Table) RecordTimes(s Segment) (first, last time.Time) {
	if hasObject(s.State) {
		return recordTime(s.Record.FirstTimestamp), recordTime(s.Record.MaxTimestamp)
	}
	use, err := s.File.Usage()
	if err != nil || use.Size == 0 {
		return time.Time{}, time.Time{}
	}
	return s.File.firstRecordTime(use.Size), use.Modified
}

// ObjectKey returns the key of a segment's object in the store, or "" if the segment has no object.
func (t *Table) ObjectKey(s Segment) string {
	if !hasObject(s.State) {
		return ""
	}
	key, err := t.registry.Key(s.Record, bucket.LogSuffix)
	if err != nil {
		return ""
	}
	return key
}

// recordTime converts a record's timestamp in µs. It returns the zero time if the timestamp is not
// set.
func recordTime(us int64) time.Time {
	if us <= 0 {
		return time.Time{}
	}
	return time.UnixMicro(us)
}

// firstRecordTime returns the first timestamp in the header of a local segment's first batch, or
// the zero time if that is unknown.
func (f *File) firstRecordTime(size int64) (first time.Time) {
	rules := f.table.Broker()
	if rules == nil || rules.Format() == segment.Generic {
		return time.Time{}
	}
	fd, err := f.open(unix.O_RDONLY)
	if err != nil {
		return time.Time{}
	}
	file := os.NewFile(uintptr(fd), "segment")
	defer file.Close()
	enough := errors.New("one batch is enough")
	// without a batch the time stays unknown
	_ = segment.Headers(file, 0, size, rules.Format(), func(b segment.Batch) error {
		first = recordTime(b.FirstTimestamp)
		return enough
	})
	return first
}
