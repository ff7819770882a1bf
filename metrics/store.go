package metrics

import (
	"slices"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierfs/tierfs/metrics/status"
)

// storeOps are the five methods of an object store, as label values.
var storeOps = []string{"put", "get", "head", "delete", "list"}

// Store counts requests to the object store.
type Store struct {
	requests *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
	bytes    *prometheus.CounterVec
	retries  *prometheus.CounterVec
	totals   storeTotals
}

// storeTotals contains the counters that the status reports.
type storeTotals struct {
	requests       [5]atomic.Int64 // in the order of storeOps
	sent, received atomic.Int64
}

// Totals counts the requests to the store, including failed requests, and their body bytes since the
// daemon started.
func (s *Store) Totals() status.Requests {
	if s == nil {
		return status.Requests{}
	}
	n := &s.totals.requests
	return status.Requests{
		Put: n[0].Load(), Get: n[1].Load(), Head: n[2].Load(), Delete: n[3].Load(), List: n[4].Load(),
		Sent: s.totals.sent.Load(), Received: s.totals.received.Load(),
	}
}

func newStore(r registry) *Store {
	s := &Store{
		requests: r.counters(descStoreRequests),
		seconds:  r.histograms(descStoreSeconds, prometheus.ExponentialBuckets(0.001, 2.5, 13)),
		bytes:    r.counters(descStoreBytes),
		retries:  r.counters(descStoreRetries),
	}
	for _, op := range storeOps { // export each series as 0 before its first request
		s.requests.WithLabelValues(op, "ok")
		s.seconds.WithLabelValues(op)
		s.retries.WithLabelValues(op)
	}
	s.bytes.WithLabelValues("put")
	s.bytes.WithLabelValues("get")
	return s
}

// Request counts one request. op is put, get, head, delete or list, result is "ok" or the error's
// class, and bytes is the length of the body that was sent or read.
func (s *Store) Request(op, result string, seconds float64, bytes int64) {
	if s == nil {
		return
	}
	s.requests.WithLabelValues(op, result).Inc()
	s.seconds.WithLabelValues(op).Observe(seconds)
	if i := slices.Index(storeOps, op); i >= 0 {
		s.totals.requests[i].Add(1)
	}
	switch op {
	case "put":
		s.totals.sent.Add(bytes)
	case "get":
		s.totals.received.Add(bytes)
	}
	if bytes > 0 {
		s.bytes.WithLabelValues(op).Add(float64(bytes))
	}
}

// Retry counts one retry of a request.
func (s *Store) Retry(op string) {
	if s == nil {
		return
	}
	s.retries.WithLabelValues(op).Inc()
}
