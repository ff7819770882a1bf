package metrics

import "github.com/prometheus/client_golang/prometheus"

// Housekeeping contains the metrics of the comparison between the store and the volume's markers.
type Housekeeping struct {
	passes     prometheus.Counter
	orphans    prometheus.Counter
	reuploaded prometheus.Counter
	missing    prometheus.Gauge
}

func newHousekeeping(r registry) *Housekeeping {
	return &Housekeeping{
		passes: r.counter(descPasses), orphans: r.counter(descOrphans), reuploaded: r.counter(descUploadedAgain), missing: r.gauge(descMissing),
	}
}

// Passed counts a pass, the orphaned uploads that it found, and the segments that are uploaded
// again because their object was lost.
func (h *Housekeeping) Passed(orphans, again int) {
	if h == nil {
		return
	}
	h.passes.Inc()
	add(h.orphans, int64(orphans))
	add(h.reuploaded, int64(again))
}

// Missing sets how many segments are missing in the store.
func (h *Housekeeping) Missing(n int64) {
	if h != nil {
		h.missing.Set(float64(n))
	}
}
