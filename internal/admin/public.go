package admin

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// public returns the handler for monitoring: /metrics, /healthz (the daemon is running), /readyz
// (the mount serves reads and owns its volume), /api/status, and the web page. The page and the metrics
// have separate rate limits, and the health checks have none.
func public(o Options) http.Handler {
	mux := http.NewServeMux()
	metrics := promhttp.HandlerFor(o.Metrics, promhttp.HandlerOpts{MaxRequestsInFlight: 4})
	mux.Handle("GET /metrics", rateLimited(metricsPerSecond, metrics))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte("ok\n")) // an error means that the client is gone
	})
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if err := o.Ready(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		_, _ = w.Write([]byte("ready\n")) // an error means that the client is gone
	})
	page := http.NewServeMux()
	page.Handle("GET /api/status", recentStatus(o.Daemon, func(*http.Request) bool { return true }))
	servePage(page)
	serveView(page, o.Daemon)
	mux.Handle("GET /", rateLimited(statusPerSecond, page))
	return mux
}
