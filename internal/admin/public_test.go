package admin

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierfs/tierfs/metrics"
)

func get(t *testing.T, s *Server, path string) (int, string) {
	t.Helper()
	c := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := c.Get("http://" + s.Address() + path)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(body)
}

// The TCP listener serves metrics, health, readiness and status, and none of the control
// commands.
func TestListener(t *testing.T) {
	reg := prometheus.NewRegistry()
	metrics.New(reg).Upload.Evicted(10)
	ready := errors.New("not mounted")
	f := &fake{}
	s, _ := start(t, f, func(o *Options) {
		o.Listen, o.Metrics, o.Ready = "127.0.0.1:0", reg, func() error { return ready }
	})
	for path, want := range map[string]struct {
		code int
		body string
	}{
		"/metrics":    {200, "tierfs_evictions_total 1\n"},
		"/healthz":    {200, "ok\n"},
		"/readyz":     {503, "not mounted\n"},
		"/api/status": {200, `"pid":0`},
		"/status":     {404, ""},
		"/evict":      {404, ""},
		"/pause":      {404, ""},
		"/unmount":    {404, ""},
	} {
		t.Run(path, func(t *testing.T) {
			if code, body := get(t, s, path); code != want.code || !strings.Contains(body, want.body) {
				t.Errorf("got %d %s", code, body)
			}
		})
	}
	ready = nil
	if code, body := get(t, s, "/readyz"); code != 200 || body != "ready\n" {
		t.Errorf("got %d %s", code, body)
	}
}

// Idle clients get a limited number of connections, for a limited time.
func TestListenerLimitsConnections(t *testing.T) {
	t.Parallel()
	s, _ := start(t, &fake{}, func(o *Options) { o.Listen = "127.0.0.1:0" })
	began := time.Now()
	for range httpConnections {
		idle, err := net.Dial("tcp", s.Address())
		if err != nil {
			t.Fatal(err)
		}
		defer idle.Close()
	}
	if code, _ := get(t, s, "/healthz"); code != 200 || time.Since(began) < statusReadTimeout {
		t.Errorf("got %d after %s", code, time.Since(began))
	}
}

func TestListenerLimitsTheRate(t *testing.T) {
	for path, want := range map[string]time.Duration{"/api/status": 10 * time.Second, "/api/cluster": 10 * time.Second, "/metrics": time.Second / 10, "/healthz": 0} {
		synctest.Test(t, func(t *testing.T) {
			routes := public(Options{Daemon: &fake{}, Metrics: prometheus.NewRegistry()})
			began := time.Now()
			for range metricsPerSecond + statusPerSecond {
				routes.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, path, nil))
			}
			if took := time.Since(began).Round(time.Millisecond); took != want {
				t.Errorf("%s: the requests took %s, want %s", path, took, want)
			}
		})
	}
}

// Slow requests leave connections for a health check.
func TestHealthCheckBesideSlowRequests(t *testing.T) {
	entered, finish := make(chan struct{}), make(chan struct{})
	defer close(finish)
	s, _ := start(t, &fake{}, func(o *Options) {
		o.Listen = "127.0.0.1:0"
		o.Ready = func() error {
			entered <- struct{}{}
			<-finish
			return nil
		}
	})
	for range 2 * statusConnections {
		slow, err := net.Dial("tcp", s.Address())
		if err != nil {
			t.Fatal(err)
		}
		defer slow.Close()
		if _, err := io.WriteString(slow, "GET /readyz HTTP/1.0\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		<-entered
	}
	if code, body := get(t, s, "/healthz"); code != 200 {
		t.Errorf("got %d %s", code, body)
	}
}

// blockedView is a daemon whose lists of segments wait for the disk.
type blockedView struct {
	fake
	resumed chan struct{}
}

func (d *blockedView) Segments(string) ([]Segment, error) {
	<-d.resumed
	return nil, nil
}

// Requests that wait for the disk must not take all connections from the health checks.
func TestBlockedViewsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &blockedView{resumed: make(chan struct{})}
		mux := http.NewServeMux()
		serveView(mux, d)

		returned := make(chan int, httpConnections)
		for range httpConnections {
			go func() {
				w := httptest.NewRecorder()
				mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/api/segments", nil))
				returned <- w.Code
			}()
		}
		synctest.Wait()
		if waiting := httpConnections - len(returned); waiting != viewRequests {
			t.Errorf("%d requests wait", waiting)
		}
		close(d.resumed)
	})
}
