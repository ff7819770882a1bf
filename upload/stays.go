package upload

import (
	"time"

	"github.com/tierfs/tierfs/tier"
)

// Stay says until when retention keeps a segment local that could be evicted.
type Stay struct {
	Until time.Time // zero: no time ends it
	// Size in bytes that the partition's local segments may take before that; Unlimited: any.
	Size int64
	// Recalled: it was brought back by an operator, and stays for that.
	Recalled bool
}

// Stays returns for each of a partition's segments until when retention keeps it; nil for those that are not local, and those that may
// not be evicted anyway.
func (b *Background) Stays(p *tier.Partition, all []Segment) []*Stay {
	now := time.Now()
	rule := b.opt.Retention.For(p.Name().Topic)
	limit := rule.limit(shares(b.opt.Volume)[p.Name().Topic])
	out := make([]*Stay, len(all))
	var before time.Time // a segment goes after those before it
	for i, s := range all {
		if s.Why != "" || s.State != tier.Uploaded {
			continue
		}
		stay := &Stay{Size: limit}
		if int64(rule.Age) != Unlimited {
			stay.Until = lastRecord(s.Segment, now).Add(rule.Age)
		}
		if at := s.File.Recalled(); !at.IsZero() && now.Before(at.Add(recalledTime)) {
			stay.Until, stay.Recalled = at.Add(recalledTime), true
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
	Path string // its directory, below the volume's root
	Topic
}

// Partitions returns the status of each partition of a topic.
func (b *Background) Partitions(topic string) []PartitionStatus {
	return b.partitions(func(name string) bool { return name == topic })
}

// AllPartitions returns the status of each partition of the volume, in one pass.
func (b *Background) AllPartitions() []PartitionStatus {
	return b.partitions(func(string) bool { return true })
}

func (b *Background) partitions(selected func(topic string) bool) []PartitionStatus {
	var out []PartitionStatus
	pass := &pass{v: b.opt.Volume}
	for _, p := range b.opt.Volume.Partitions() {
		if !selected(p.Name().Topic) {
			continue
		}
		s := newSurvey(b, pass)
		s.partition(p)
		for _, t := range s.topics { // exactly one; a rename may have changed its name meanwhile
			out = append(out, PartitionStatus{p.Path(), *t})
		}
	}
	return out
}

// see adds what is known of a segment with local bytes, beside their number.
func (t *Topic) see(s Segment, state string) {
	if state == "uploaded" {
		t.Uploaded += s.Usage.Allocated
	}
	if s.Usage.Size == 0 || !local(s.Segment) {
		return
	}
	first := s.Usage.Created
	if s.State == tier.Uploaded && s.Record.FirstTimestamp > 0 {
		first = time.UnixMicro(s.Record.FirstTimestamp)
	}
	if t.Oldest.IsZero() || first.Before(t.Oldest) {
		t.Oldest = first
	}
}
