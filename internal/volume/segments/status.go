package segments

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/segment"
)

// ObjectKey returns the key of a segment's object in the store, or "" if the segment has no object.
func (v *Volume) ObjectKey(s Segment) string {
	if !hasObject(s.State) {
		return ""
	}
	key, err := v.registry.Key(s.Record, storefmt.LogSuffix)
	if err != nil {
		return ""
	}
	return key
}

// recordTimes implements [Volume.RecordTimes].
func (s Segment) recordTimes() (first, last time.Time) {
	if hasObject(s.State) {
		return recordTime(s.Record.FirstTimestamp), recordTime(s.Record.MaxTimestamp)
	}
	use, err := s.File.Usage()
	if err != nil || use.Size == 0 {
		return time.Time{}, time.Time{}
	}
	return s.File.firstRecordTime(use.Size), use.Modified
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
	rules := f.v.Broker()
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

// SharedTopics returns the topic of each partition that has shared objects, by the key prefix of
// these objects.
func (v *Volume) SharedTopics() map[string]string {
	v.mu.RLock()
	defer v.mu.RUnlock()
	topics := map[string]string{}
	for _, p := range v.partitions {
		if reg, _ := v.registry.Get(p.state.ID()); reg.Shared != "" {
			topics[reg.Shared] = p.name.Topic
		}
	}
	return topics
}

// IncarnationTopics returns the topic of each partition that has uploads, by the partition's
// incarnation as it appears in keys.
func (v *Volume) IncarnationTopics() map[string]string {
	v.mu.RLock()
	defer v.mu.RUnlock()
	topics := make(map[string]string, len(v.partitions))
	for _, p := range v.partitions {
		if p.state.Incarnation != "" {
			topics[p.state.Incarnation] = p.name.Topic
		}
	}
	return topics
}
