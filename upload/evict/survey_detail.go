package evict

import (
	"cmp"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
)

// LocalRetention describes how long retention keeps an evictable segment local.
type LocalRetention struct {
	Until time.Time // zero if there is no time limit
	// Size is the limit for the partition's local segments in bytes, or Unlimited. If they exceed
	// it, the segment may be evicted before Until.
	Size int64
	// Recalled is set if the segment stays local because an operator has rehydrated it.
	Recalled bool
	// TopicUnknown is set if the segment stays local until Kafka has reported its topic's settings.
	TopicUnknown bool
}

// LocalRetentions returns, for each of a partition's segments, how long retention keeps it local. An entry is
// nil if the segment is not local, or may not be evicted for another reason.
func (e *Evictor) LocalRetentions(p *volume.Partition, all []Segment) []*LocalRetention {
	now := time.Now()
	rule, keeps := e.rule(p)
	limit := rule.limit(partitionCounts(e.Volume)[p.Name().Topic])
	out := make([]*LocalRetention, len(all))
	var before time.Time // a segment is evicted only after its predecessors
	for i, s := range all {
		if s.Why != "" || s.State != volume.Uploaded {
			continue
		}
		stay := &LocalRetention{Size: limit, TopicUnknown: keeps == status.ReasonTopicUnknown}
		if int64(rule.Age) != Unlimited {
			stay.Until = lastRecord(s.Segment, now).Add(rule.Age)
		}
		if at := s.File.RehydrationRequested(); !at.IsZero() && now.Before(at.Add(RehydratedRetention)) {
			stay.Until = at.Add(RehydratedRetention)
			stay.Recalled = true
		} else if !stay.Until.IsZero() {
			if stay.Until.Before(before) {
				stay.Until = before
			}
			before = stay.Until
		}
		out[i] = stay
	}
	return out
}

// PartitionStatus is the status of one partition.
type PartitionStatus struct {
	Path string // its directory, relative to the backing directory
	status.Topic
}

// Partitions returns the status of each partition of a topic.
func (e *Evictor) Partitions(topic string) []PartitionStatus {
	return e.partitionStatuses(func(name string) bool { return name == topic })
}

// AllPartitions returns the status of each partition of the volume, in one pass.
func (e *Evictor) AllPartitions() []PartitionStatus {
	return e.partitionStatuses(func(string) bool { return true })
}

func (e *Evictor) partitionStatuses(selected func(topic string) bool) []PartitionStatus {
	var out []PartitionStatus
	pass := e.pass()
	for _, p := range e.Volume.Table.Partitions() {
		if !selected(p.Name().Topic) {
			continue
		}
		s := newSurvey(e, pass)
		s.partition(p)
		for _, t := range s.topics { // exactly one; a rename may have changed its name meanwhile
			out = append(out, PartitionStatus{p.Path(), *t})
		}
	}
	return out
}

// logBytes returns how much of the log a segment has on the local disk.
func (s Segment) logBytes() int64 {
	switch {
	case !local(s.Segment):
		return 0
	case s.Active:
		// With Kafka's log.preallocate, the active segment is a sparse file of its maximum size.
		return min(s.Usage.Size, s.Usage.Allocated)
	}
	return s.Usage.Size
}

// includeSizes adds a segment's sizes to the topic's status.
func includeSizes(t *status.Topic, s Segment, state string) {
	t.LocalLogBytes += s.logBytes()
	if state == "uploaded" {
		t.UploadedBytes += s.Usage.Allocated
		t.UploadedLogBytes += s.logBytes()
	}
}

// includeOldest adds the time of the first local record among a partition's segments to the topic's status.
func includeOldest(t *status.Topic, all []Segment) {
	i := slices.IndexFunc(all, func(s Segment) bool { return s.Usage.Size > 0 && local(s.Segment) })
	if i < 0 {
		return
	}

	s := all[i]
	first := time.UnixMicro(s.Record.FirstTimestamp)
	if s.State != volume.Uploaded || s.Record.FirstTimestamp <= 0 {
		first = cmp.Or(s.File.FirstRecordTime(s.Usage), s.Usage.Created) // a generic file has no timestamps
	}
	if t.OldestLocal.IsZero() || first.Before(t.OldestLocal) {
		t.OldestLocal = first
	}
}
