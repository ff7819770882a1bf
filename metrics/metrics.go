// Package metrics defines all metrics of tierfs, each with a typed method that updates it.
//
// The package guarantees:
//   - Every name is in names.go and starts with "tierfs_". Times are in seconds and sizes in bytes.
//   - Every method does nothing on a nil receiver, so tests and commands can pass nil.
//   - Every method is safe for concurrent use and does not block. Only a scrape calls other code;
//     see Tier.Collect.
//   - The number of time series is bounded: label values are constants, except for at most
//     MaxTopics topics (see [TopicLabels]).
//
// Nothing is stored on disk. Counters start at 0 with each daemon, except for the number of
// takeovers.
package metrics

import (
	"github.com/prometheus/client_golang/prometheus"
)

// Metrics is one daemon's set of metrics, grouped by component.
type Metrics struct {
	Store  *Store  // requests to the object store
	Cache  *Cache  // the chunk cache and cold reads
	Upload *Upload // uploads, evictions, deletions
	Tier   *Tier   // segment states and locations
	Fuse   *Fuse   // FUSE requests

	Housekeeping *Housekeeping // comparison of the store with the markers
	Seeding      *Seeding      // automatic seeding of new replicas

	BackgroundDisk *BackgroundDisk // the disk I/O of tierfs itself
}

// New creates all metrics and registers them with reg, unless reg is nil. It panics if a name is
// already registered, so each daemon needs its own Registerer.
func New(reg prometheus.Registerer) *Metrics {
	r := registry{reg}
	m := &Metrics{
		Store:  newStore(r),
		Cache:  newCache(r),
		Upload: newUpload(r),
		Tier:   newTier(r),
		Fuse:   newFuse(r),

		Housekeeping: newHousekeeping(r),
		Seeding:      newSeeding(r),

		BackgroundDisk: newBackgroundDisk(r),
	}
	m.Tier.cache = m.Cache
	return m
}

// registry creates metrics from the descriptions in names.go.
type registry struct{ reg prometheus.Registerer }

func (r registry) register(c prometheus.Collector) {
	if r.reg != nil {
		r.reg.MustRegister(c)
	}
}

func (r registry) counter(d desc) prometheus.Counter {
	c := prometheus.NewCounter(prometheus.CounterOpts{Name: d.name, Help: d.help})
	r.register(c)
	return c
}

func (r registry) counters(d desc) *prometheus.CounterVec {
	c := prometheus.NewCounterVec(prometheus.CounterOpts{Name: d.name, Help: d.help}, d.labels)
	r.register(c)
	return c
}

func (r registry) gauge(d desc) prometheus.Gauge {
	g := prometheus.NewGauge(prometheus.GaugeOpts{Name: d.name, Help: d.help})
	r.register(g)
	return g
}

func (r registry) histogram(d desc, buckets []float64) prometheus.Histogram {
	h := prometheus.NewHistogram(prometheus.HistogramOpts{Name: d.name, Help: d.help, Buckets: buckets})
	r.register(h)
	return h
}

func (r registry) histograms(d desc, buckets []float64) *prometheus.HistogramVec {
	h := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: d.name, Help: d.help, Buckets: buckets}, d.labels)
	r.register(h)
	return h
}

// add adds n to c if n is positive, because a counter panics on a negative value.
func add(c prometheus.Counter, n int64) {
	if n > 0 {
		c.Add(float64(n))
	}
}
