package metrics

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

// Upload counts uploads, evictions and deletions.
type Upload struct {
	uploads        *prometheus.CounterVec
	seconds        prometheus.Histogram
	bytes          prometheus.Counter
	adopted        prometheus.Counter
	adoptedBytes   prometheus.Counter
	running, queue prometheus.Gauge
	rejected       *prometheus.CounterVec
	uncompressed   prometheus.Counter
	evictions      prometheus.Counter
	evictedBytes   prometheus.Counter
	collected      prometheus.Counter
	moved          struct{ uploads, uploaded, adopted, evictions, evicted, collected atomic.Int64 }
}

// Moved counts the segments and bytes that were transferred or deleted since the daemon started.
type Moved struct {
	Uploads, UploadedBytes  int64
	AdoptedBytes            int64 // of segments that another volume had uploaded
	Evictions, EvictedBytes int64
	Retired                 int64 // deleted from the store
	BrokerDeleted           int64 // deleted by the broker; set by [Metrics.Moved] only
}

// Moved returns the current totals.
func (u *Upload) Moved() Moved {
	if u == nil {
		return Moved{}
	}
	m := &u.moved
	return Moved{m.uploads.Load(), m.uploaded.Load(), m.adopted.Load(), m.evictions.Load(), m.evicted.Load(), m.collected.Load(), 0}
}

func newUpload(r registry) *Upload {
	u := &Upload{
		uploads:      r.counters(descUploads),
		seconds:      r.histogram(descUploadSeconds, prometheus.ExponentialBuckets(0.01, 2.5, 12)),
		bytes:        r.counter(descUploadBytes),
		adopted:      r.counter(descAdopted),
		adoptedBytes: r.counter(descAdoptedBytes),
		running:      r.gauge(descUploadRunning),
		queue:        r.gauge(descUploadQueue),
		rejected:     r.counters(descUploadRejected),
		uncompressed: r.counter(descUncompressed),
		evictions:    r.counter(descEvictions),
		evictedBytes: r.counter(descEvictedBytes),
		collected:    r.counter(descCollected),
	}
	u.uploads.WithLabelValues("ok")
	return u
}

// Uploaded counts one successful upload, its duration and the size of the segment.
func (u *Upload) Uploaded(seconds float64, bytes int64) {
	if u == nil {
		return
	}
	u.uploads.WithLabelValues("ok").Inc()
	u.seconds.Observe(seconds)
	add(u.bytes, bytes)
	u.moved.uploads.Add(1)
	u.moved.uploaded.Add(bytes)
}

// Adopted counts a segment of the given size that another volume had already uploaded.
func (u *Upload) Adopted(bytes int64) {
	if u != nil {
		u.adopted.Inc()
		add(u.adoptedBytes, bytes)
		u.moved.adopted.Add(bytes)
	}
}

// Failed counts one failed upload. result is the class of its error, or the reason why the upload
// was abandoned.
func (u *Upload) Failed(result string) {
	if u != nil {
		u.uploads.WithLabelValues(result).Inc()
	}
}

// Running adds delta (+1 or -1) to the uploads that are running.
func (u *Upload) Running(delta int) {
	if u != nil {
		u.running.Add(float64(delta))
	}
}

// Queue sets how many sealed segments wait for their upload.
func (u *Upload) Queue(n int) {
	if u != nil {
		u.queue.Set(float64(n))
	}
}

// Rejected counts a sealed segment that failed verification and was uploaded unchanged, or that is
// too large to upload. reason is one of a few short phrases.
func (u *Upload) Rejected(reason string) {
	if u != nil {
		u.rejected.WithLabelValues(reason).Inc()
	}
}

// CompressionSkipped counts an upload attempt without the configured compression.
func (u *Upload) CompressionSkipped() {
	if u != nil {
		u.uncompressed.Inc()
	}
}

// Evicted counts one eviction, and the local bytes that it freed.
func (u *Upload) Evicted(bytes int64) {
	if u == nil {
		return
	}
	u.evictions.Inc()
	add(u.evictedBytes, bytes)
	u.moved.evictions.Add(1)
	u.moved.evicted.Add(bytes)
}

// GarbageCollected counts n segments whose objects were deleted from the store.
func (u *Upload) GarbageCollected(n int) {
	if u != nil {
		add(u.collected, int64(n))
		u.moved.collected.Add(int64(n))
	}
}
