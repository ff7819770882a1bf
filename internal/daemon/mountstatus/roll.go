package mountstatus

import (
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/retention"
	"github.com/tierfs/tierfs/metrics/status"
)

// rollAdvice returns what a shorter segment.ms would save on which topics, or "" unless the active
// segments are a considerable part of the local data.
func (r *Reporter) rollAdvice(s *status.Status) string {
	if s.Layout != string(layout.Kafka) || s.NotEvictableBytes[status.ReasonActive] <= s.Bytes["local"]/4 {
		return ""
	}
	c := r.src.Settings()
	savings := map[string]retention.RollSaving{}
	for _, p := range r.src.Volume.Table.Partitions() {
		_, local := p.Survey()
		if len(local) == 0 || p.Reason() != "" || p.Compacted() {
			continue
		}
		use, err := local[len(local)-1].File.Usage()
		if err != nil { // the broker has just deleted the segment
			continue
		}
		topic := p.Name().Topic
		rule := retention.Rule(settings.Retention(c, topic))
		savings[topic] = retention.RollSaving{Topic: topic, Roll: rule.AdvisedRoll(), Bytes: savings[topic].Bytes + rollSaving(rule, use)}
	}
	return retention.RollAdvice(slices.Collect(maps.Values(savings)))
}

// rollSaving returns the part of an active segment that would be in sealed segments with the advised
// segment.ms. Kafka rolls a segment only when it appends a record, so idle time does not count.
func rollSaving(rule retention.Rule, active volume.Usage) int64 {
	written := active.Modified.Sub(active.Created)
	if !rule.Tiered || written < rule.AdvisedRoll()*3/2 {
		return 0
	}
	return int64(float64(active.Allocated) * (1 - float64(rule.AdvisedRoll())/float64(written)))
}
