package metrics

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierfs/tierfs/metrics/status"
)

// Tier contains the segment gauges, which each scrape reads, and the counters of package volume.
type Tier struct {
	source       atomic.Pointer[statusSource]
	rehydrations prometheus.Counter
	refused      prometheus.Counter
	deletions    prometheus.Counter
	deleted      atomic.Int64 // the value of deletions
	topics       *TopicLabels
	cache        *Cache // has counters for the same topics
}

func newTier(r registry) *Tier {
	t := &Tier{
		rehydrations: r.counter(descRehydrations), refused: r.counter(descDeletionRefused), deletions: r.counter(descDeletions), topics: new(TopicLabels),
	}
	t.source.Store(&statusSource{current: func() status.Status { return status.Status{} }})
	r.register(&tierCollector{t})
	return t
}

// Collect sets the function from which each scrape gets the status, and the codes and severities of all
// possible problems. The function may be called concurrently. All values are 0 until Collect is called.
func (t *Tier) Collect(current func() status.Status, problems []status.Problem) {
	if t != nil {
		t.source.Store(&statusSource{current, problems})
	}
}

// Rehydrated counts one rehydrated segment.
func (t *Tier) Rehydrated() {
	if t != nil {
		t.rehydrations.Inc()
	}
}

// DeletionRefused counts one attempt to delete an upload's objects that the store
// refused.
func (t *Tier) DeletionRefused() {
	if t != nil {
		t.refused.Inc()
	}
}

// BrokerDeleted counts one segment that the broker has deleted.
func (t *Tier) BrokerDeleted() {
	if t != nil {
		t.deletions.Inc()
		t.deleted.Add(1)
	}
}

// Moved is like [Upload.Moved], but includes the segments that the broker has deleted.
func (m *Metrics) Moved() Moved {
	moved := m.Upload.Moved()
	moved.BrokerDeleted = m.Tier.deleted.Load()
	return moved
}
