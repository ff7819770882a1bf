package admin

import (
	"context"
	"net"
	"net/http"
	"sync"
	"time"

	"golang.org/x/net/netutil"
	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/metrics/status"
)

// These limits keep the unauthenticated clients of the status socket and of the HTTP listener from
// overloading the daemon.
const (
	statusConnections  = 16
	statusPerSecond    = 10
	metricsPerSecond   = 100 // for scripts that request one figure at a time
	viewRequests       = 16  // at a time, because each may wait for a stalled disk and keep its connection
	httpConnections    = 128 // so that health checks do not wait behind the requests of the page
	statusMaxAge       = time.Second
	statusReadTimeout  = 2 * time.Second
	statusWriteTimeout = 30 * time.Second
	statusHeaderBytes  = 32 << 10 // a proxy in front of the page may add cookies and tokens
)

// serveLimited serves a listener with limits on the number and the duration of its connections.
func (s *Server) serveLimited(l net.Listener, connections int, h http.Handler) *http.Server {
	server := s.newHTTPServer(h)
	server.ReadHeaderTimeout = statusReadTimeout
	server.ReadTimeout = statusReadTimeout
	server.WriteTimeout = statusWriteTimeout
	server.MaxHeaderBytes = statusHeaderBytes
	server.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		return context.WithValue(ctx, clientKey{}, c.RemoteAddr())
	}
	server.SetKeepAlivesEnabled(false)
	s.accept(server, netutil.LimitListener(l, connections))
	return server
}

// rateLimited delays the requests that exceed a rate. It refuses none.
func rateLimited(perSecond int, h http.Handler) http.Handler {
	limiter := rate.NewLimiter(rate.Limit(perSecond), perSecond)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := limiter.Wait(r.Context()); err != nil {
			writeError(w, err)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// limited returns a decorator whose handlers together serve at most n requests at a time, and
// refuse others.
func limited(n int) func(http.HandlerFunc) http.HandlerFunc {
	running := make(chan struct{}, n)
	return func(h http.HandlerFunc) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			select {
			case running <- struct{}{}:
				defer func() { <-running }()
				h(w, r)
			default:
				http.Error(w, "too many requests are waiting for the disk", http.StatusServiceUnavailable)
			}
		}
	}
}

// recentStatus serves the status. It computes one at a time, and reuses it for statusMaxAge, because
// computing the status of a large volume is expensive. A client that maySeeAll refuses gets only the verdict.
func recentStatus(d Daemon, maySeeAll func(*http.Request) bool) http.Handler {
	type result struct {
		status  status.Status
		expires time.Time
	}
	var computing sync.Mutex
	recent := map[bool]result{} // with and without topics
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		topics := r.URL.Query().Get(statusRoute.parameter) == "true"
		computing.Lock()
		if !time.Now().Before(recent[topics].expires) {
			recent[topics] = result{d.Status(topics), time.Now().Add(statusMaxAge)}
		}
		s := recent[topics].status
		computing.Unlock()
		if !maySeeAll(r) {
			s = verdict(s)
		}
		writeJSON(w, s)
	})
}
