package evict

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/retention"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/loop"
)

// Unlimited is the size or age that means no limit.
const Unlimited int64 = math.MaxInt64

// Retention configures which segments stay local.
type Retention struct {
	// For returns the rule for a topic, given the broker's name of the topic. It is called often
	// and from several goroutines.
	For func(topic string) Rule
	// ForPartition adjusts the result of For for one partition. known is false
	// while the broker's own settings of the topic are awaited. Only disk pressure and an explicit
	// request then evict the partition's segments.
	ForPartition func(p *volume.Partition, rule Rule) (adjusted Rule, known bool)
	// When more than DiskHigh percent of the local disk is in use, the oldest segments of all
	// topics are evicted until at most DiskLow percent is in use. A DiskHigh of 0 or above 99
	// disables this.
	DiskHigh, DiskLow int
	// Risk returns a reason such as [status.ReasonAtRisk] or [status.ReasonInDoubt] for a topic
	// whose copy in the store cannot be relied on, and "" otherwise. It restricts every eviction, also
	// by [Evictor.EvictNow]. It is called often and from several goroutines.
	Risk func(topic string) layout.Reason
}

// Rule is the local retention of one topic.
type Rule struct {
	// Tiered is set if the topic's segments are uploaded and evicted. Clearing it does not affect
	// segments that are already remote.
	Tiered bool
	// Age is how old a segment's last record must be before the segment is evicted.
	Age time.Duration
	// Size is the limit for the topic's local segments in bytes, or Unlimited. Each partition gets
	// an equal share. The active segment counts towards the limit, but is never evicted.
	Size int64
	// PerPartition makes Size the limit of each partition instead of the whole topic.
	PerPartition bool
}

// rule returns the local retention of a partition, and the reason for the segments that it keeps.
func (e *Evictor) rule(p *volume.Partition) (rule Rule, keeps layout.Reason) {
	r := e.retention.Load()
	rule = r.For(p.Name().Topic)
	known := true
	if rule.Tiered {
		rule, known = r.ForPartition(p, rule)
	}

	onlyUnderPressure := Rule{Tiered: true, Age: time.Duration(Unlimited), Size: Unlimited}
	switch {
	case !known:
		return onlyUnderPressure, status.ReasonTopicUnknown
	case rule.Tiered && e.Volume.Table.Overflows(p):
		return onlyUnderPressure, layout.Compaction
	}
	return rule, status.ReasonRetention
}

// unevictedReason returns why no segment of a partition is evicted, or "". It differs from
// UntieredReason for a compacted partition that is only uploaded.
func (e *Evictor) unevictedReason(p *volume.Partition) layout.Reason {
	return cmp.Or(e.retention.Load().UntieredReason(p), p.ReasonLocal())
}

// limit returns how many bytes one partition may keep local, given the number of partitions of its
// topic.
func (r Rule) limit(partitions int) int64 { return retention.Rule(r).Limit(partitions) }

// RehydratedRetention is how long rehydrated segments stay local, regardless of local retention.
const RehydratedRetention = 24 * time.Hour

// rehydratedPolicy says whether an eviction respects RehydratedRetention.
type rehydratedPolicy int

const (
	keepRehydrated  rehydratedPolicy = iota // for local retention
	evictRehydrated                         // for a full disk
	evictOnRequest                          // for an operator
)

// keptUntil returns when the RehydratedRetention of a segment ends. The time is in the distant past
// if no operator has rehydrated the segment.
func keptUntil(s volume.Segment) time.Time {
	return s.File.RehydrationRequested().Add(RehydratedRetention)
}

// withoutRehydrated removes from segs the segments that retention must not evict yet because they
// were recently rehydrated. until is when the first of them may be evicted, or zero if there are
// none. The function modifies segs.
func withoutRehydrated(segs []volume.Segment, now time.Time) (rest []volume.Segment, until time.Time) {
	rest = slices.DeleteFunc(segs, func(s volume.Segment) bool {
		end := keptUntil(s)
		if !now.Before(end) {
			return false
		}
		until = loop.Earlier(until, end)
		return true
	})
	return rest, until
}

// surplus returns how many of a partition's oldest segments retention does not keep local, and when
// the next segment expires by age (zero if never). share is the number of partitions of the topic.
func (r Rule) surplus(segs []volume.Segment, share int, now time.Time) (n int, next time.Time) {
	total := int64(0)
	if r.Size != Unlimited {
		for _, s := range segs {
			total += localSize(s)
		}
	}
	for i, s := range segs {
		switch {
		case s.Active:
			return n, time.Time{}
		case !local(s), s.Empty:
			continue
		}
		if last := lastRecord(s, now); retention.Rule(r).Keeps(last, total, share, now) {
			if int64(r.Age) == Unlimited {
				return n, time.Time{}
			}
			return n, last.Add(r.Age)
		}
		total -= localSize(s)
		n = i + 1
	}
	return n, time.Time{}
}

// local reports whether a segment's bytes are in its local file.
func local(s volume.Segment) bool { return s.State == volume.Local || s.State == volume.Uploaded }

func localSize(s volume.Segment) int64 {
	if !local(s) {
		return 0
	}
	use, err := s.File.Usage()
	if err != nil {
		return 0 // the file is gone; the next scan will notice
	}
	return use.Size
}

// lastRecord returns when a segment's last record was produced. That is the segment's largest
// timestamp, or its modification time if it has no plausible timestamp.
func lastRecord(s volume.Segment, now time.Time) time.Time {
	if last, ok := retention.LastRecord(s.Record.MaxTimestamp, now); ok && s.CountsAsUploaded() {
		return last
	}
	use, err := s.File.Usage()
	if err != nil {
		return now
	}
	return use.Modified
}

// partitionCounts counts the partitions of each topic.
func partitionCounts(v *volume.Volume) map[string]int {
	out := map[string]int{}
	for _, p := range v.Table.Partitions() {
		out[p.Name().Topic]++
	}
	return out
}

// UntieredReason returns why a partition is not tiered at all, or "" if it is tiered.
func (r *Retention) UntieredReason(p *volume.Partition) layout.Reason {
	if why := p.Reason(); why != "" {
		return why
	}
	if !r.For(p.Name().Topic).Tiered {
		return status.ReasonOff
	}
	return ""
}
