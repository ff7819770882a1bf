package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Seeding contains the metrics of automatic seeding.
type Seeding struct {
	replicas *prometheus.CounterVec
	waited   prometheus.Counter
}

func newSeeding(r registry) *Seeding {
	return &Seeding{replicas: r.counters(descNewReplicas), waited: r.counter(descSeedWait)}
}

// Replicas counts n new replicas. reason says why Kafka copies them, and is empty if they were
// seeded. An n of 0 only creates the time series.
func (s *Seeding) Replicas(reason string, n int64) {
	if s == nil {
		return
	}
	result := "copied"
	if reason == "" {
		result = "seeded"
	}
	add(s.replicas.WithLabelValues(result, reason), n)
}

// Waited adds a wait of the broker.
func (s *Seeding) Waited(d time.Duration) {
	if s != nil {
		s.waited.Add(d.Seconds())
	}
}
