package metrics

import (
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierfs/tierfs/metrics/status"
)

// statusSource has the arguments of [Tier.Collect].
type statusSource struct {
	current  func() status.Status
	problems []status.Problem
}

// tierCollector derives metrics from the status, so the two always agree. It is a separate type because
// Tier already has a different method named Collect.
type tierCollector struct{ tier *Tier }

func promDesc(d desc) *prometheus.Desc {
	return prometheus.NewDesc(d.name, d.help, d.labels, nil)
}

// Describe implements prometheus.Collector.
func (c *tierCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, f := range slices.Concat(figures, backupFigures) {
		ch <- promDesc(f.desc())
	}
	for _, d := range []desc{
		descSegments, descBytes, descNotEvictable, descBuild, descProblem, descReadFailures, descTopicBytes, descTopicLagBytes,
	} {
		ch <- promDesc(d)
	}
}

// Collect implements prometheus.Collector.
func (c *tierCollector) Collect(ch chan<- prometheus.Metric) {
	source := c.tier.source.Load()
	s := source.current()
	gauge := func(d desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(promDesc(d), prometheus.GaugeValue, v, labels...)
	}

	for _, f := range figures {
		gauge(f.desc(), f.value(&s))
	}
	// Without a backup, an age of 0 would claim that all records are in the store.
	if s.Backup != nil && s.Backup.State == "on" {
		for _, f := range backupFigures {
			gauge(f.desc(), f.value(&s))
		}
	}
	gauge(descBuild, 1, s.Version)
	ch <- prometheus.MustNewConstMetric(promDesc(descReadFailures), prometheus.CounterValue, float64(s.FailedReads.Reads))

	for _, state := range status.States() {
		gauge(descSegments, float64(s.Segments[state]), state)
	}
	for _, where := range status.Places() {
		gauge(descBytes, float64(s.Bytes[where]), where)
	}
	for reason, n := range s.NotEvictableBytes {
		gauge(descNotEvictable, float64(n), reason)
	}
	for _, kind := range source.problems {
		isKind := func(p status.Problem) bool { return p.Code == kind.Code && p.Severity == kind.Severity }
		gauge(descProblem, zeroOrOne(slices.ContainsFunc(s.Problems, isKind)), kind.Code, string(kind.Severity))
	}

	c.tier.expireTopics(s.Topics)
	for _, t := range c.tier.bounded(s.Topics) {
		gauge(descTopicBytes, float64(t.LocalBytes), t.Name, "local")
		gauge(descTopicBytes, float64(t.RemoteBytes), t.Name, "remote")
		gauge(descTopicLagBytes, float64(t.LagBytes), t.Name)
	}
}

// expireTopics ends the series of the topics that the volume no longer has.
func (t *Tier) expireTopics(existing []status.Topic) {
	var names []string
	for _, topic := range existing {
		names = append(names, topic.Name)
	}

	t.topics.Expire(names, func(string) {}) // each scrape creates the gauges
	t.cache.topics.Expire(names, func(topic string) { t.cache.fetched.DeleteLabelValues(topic) })
}

// bounded sums the topics that have no label value of their own.
func (t *Tier) bounded(all []status.Topic) []status.Topic {
	var out []status.Topic
	others := status.Topic{Name: OtherTopics}
	for _, topic := range all {
		if t.topics.Label(topic.Name) != OtherTopics {
			out = append(out, topic)
			continue
		}
		others.LocalBytes += topic.LocalBytes
		others.RemoteBytes += topic.RemoteBytes
		others.LagBytes += topic.LagBytes
	}
	if others.LocalBytes+others.RemoteBytes+others.LagBytes > 0 {
		out = append(out, others)
	}
	return out
}

// unstoredSeconds returns the current age of the oldest segment that is not in the store. That age
// continues to grow while the status is stale.
func unstoredSeconds(s *status.Status) float64 {
	if s.UnstoredOldestSeconds == 0 {
		return 0
	}
	return s.UnstoredOldestSeconds + s.StaleSeconds
}

// recoverableUntil returns the first Unix time at which one of the losses can no longer be undone, or 0.
func recoverableUntil(s *status.Status) float64 {
	var first time.Time
	for _, l := range s.LostRecords {
		expiresEarlier := !l.RecoverableUntil.IsZero() && l.RecoverableUntil.Before(first)
		if first.IsZero() || expiresEarlier {
			first = l.RecoverableUntil
		}
	}
	return float64(max(0, first.Unix()))
}

// zeroOrOne returns 1 for true and 0 for false.
func zeroOrOne(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
