package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// BackgroundDisk contains the metrics of tierfs' own disk I/O.
type BackgroundDisk struct {
	bytes, waited *prometheus.CounterVec
}

func newBackgroundDisk(r registry) *BackgroundDisk {
	return &BackgroundDisk{bytes: r.counters(descBackgroundBytes), waited: r.counters(descBackgroundWait)}
}

// Transferred counts n bytes of a kind of work. direction is "read" or "write".
func (d *BackgroundDisk) Transferred(work, direction string, n int64) {
	if d != nil {
		add(d.bytes.WithLabelValues(work, direction), n)
	}
}

// Waited adds a time during which a kind of work has waited for the disk.
func (d *BackgroundDisk) Waited(work string, wait time.Duration) {
	if d != nil {
		d.waited.WithLabelValues(work).Add(wait.Seconds())
	}
}
