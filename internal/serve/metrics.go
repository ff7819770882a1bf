package serve

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/tierfs/tierfs/internal/serve/follow"
	"github.com/tierfs/tierfs/internal/serve/wire"
	"github.com/tierfs/tierfs/metrics"
)

const (
	// The clients of the metrics and health checks are not authenticated. They get a mount's limits.
	adminConnections  = 128
	adminHeaderBytes  = 32 << 10
	adminReadTimeout  = 2 * time.Second
	adminWriteTimeout = 30 * time.Second
)

// Metrics are those of a read replica.
type Metrics struct {
	served topicCounter

	running atomic.Pointer[running] // nil until the server accepts clients
}

type running struct {
	bucket *follow.Bucket
	server *wire.Server
}

// NewMetrics registers the metrics. They are 0 until the server accepts clients.
func NewMetrics(registry prometheus.Registerer) *Metrics {
	m := &Metrics{}
	m.served.existing = m.topicNames
	m.served.CounterVec = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "tierfs_serve_bytes_total", Help: "Bytes of record batches that a read replica has served.",
	}, []string{"topic"})

	pollAge := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tierfs_serve_poll_age_seconds", Help: "Age of a read replica's newest successful poll of the store. Without clients, it polls at most every 25 seconds.",
	}, m.whileRunning(func(r *running) float64 { return time.Since(r.bucket.Polled()).Seconds() }))

	open := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tierfs_serve_connections", Help: "Open connections of a read replica.",
	}, m.whileRunning(func(r *running) float64 { return float64(r.server.Connections()) }))

	refused := prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "tierfs_serve_refused_total", Help: "Connections that a read replica has closed because of invalid input, a failed login or a limit.",
	}, m.whileRunning(func(r *running) float64 { return float64(r.server.Refused()) }))

	registry.MustRegister(&m.served, pollAge, open, refused)
	return m
}

func (m *Metrics) whileRunning(value func(*running) float64) func() float64 {
	return func() float64 {
		if r := m.running.Load(); r != nil {
			return value(r)
		}
		return 0
	}
}

func (m *Metrics) topicNames() []string {
	if r := m.running.Load(); r != nil {
		return r.bucket.TopicNames()
	}
	return nil
}

func (m *Metrics) addServed(topic string, bytes int) {
	m.served.WithLabelValues(m.served.labels.Label(topic)).Add(float64(bytes))
}

// topicCounter is a counter whose series end with their topics.
type topicCounter struct {
	*prometheus.CounterVec
	labels   metrics.TopicLabels
	existing func() []string
}

// Collect implements prometheus.Collector.
func (c *topicCounter) Collect(ch chan<- prometheus.Metric) {
	c.labels.Expire(c.existing(), func(topic string) { c.DeleteLabelValues(topic) })
	c.CounterVec.Collect(ch)
}

// startAdmin serves the metrics and the health checks until stop is called, unless the address is empty.
func startAdmin(address string, log *slog.Logger) (_ *Metrics, stop func(), err error) {
	registry := prometheus.NewRegistry()
	m := NewMetrics(registry)
	if address == "" {
		return m, func() {}, nil
	}
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))

	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, nil, fmt.Errorf("%w; choose another address with --admin-listen", err)
	}

	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4}))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	// An outage of the store does not count: clients would get errors instead of a delay.
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if m.running.Load() == nil {
			http.Error(w, "the server does not accept clients yet", http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ready")
	})

	server := newAdminServer(mux, log)
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			log.Error("the listener for metrics has failed", "err", err)
		}
	})
	return m, func() {
		server.Close()
		serving.Wait()
	}, nil
}

// newAdminServer returns a server that closes each connection after one request, and those beyond
// adminConnections at once.
func newAdminServer(h http.Handler, log *slog.Logger) *http.Server {
	var open atomic.Int64
	limit := func(conn net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			if open.Add(1) > adminConnections {
				conn.Close()
			}
		case http.StateClosed:
			open.Add(-1)
		}
	}

	server := &http.Server{
		Handler: h, ConnState: limit, MaxHeaderBytes: adminHeaderBytes, ReadTimeout: adminReadTimeout, WriteTimeout: adminWriteTimeout,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelWarn),
	}
	server.SetKeepAlivesEnabled(false)
	return server
}
