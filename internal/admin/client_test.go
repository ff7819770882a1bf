package admin

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/metrics/status"
)

// A command ends with a message if the daemon accepts the connection and never responds.
func TestClientTimeout(t *testing.T) {
	dir := t.TempDir()
	silent, err := net.Listen("unix", SocketPath(dir, "v"))
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	c := NewClient(dir, "v")
	c.timeout = time.Millisecond
	if _, err := c.Status(t.Context(), false); err == nil || !strings.Contains(err.Error(), "the daemon has not responded within") {
		t.Errorf("got %v", err)
	}
}

// A takeover closes the connections that the previous daemon has accepted.
func TestStatusDuringTakeover(t *testing.T) {
	dir := t.TempDir()
	l, err := net.Listen("unix", SocketPath(dir, "v"))
	if err != nil {
		t.Fatal(err)
	}
	var replaced atomic.Bool
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !replaced.Swap(true) {
			panic(http.ErrAbortHandler)
		}
		writeJSON(w, status.Status{PID: 7})
	}))
	_ = server.Listener.Close()
	server.Listener = l
	server.Start()
	defer server.Close()

	if s, err := NewClient(dir, "v").Status(t.Context(), false); s.PID != 7 || err != nil {
		t.Errorf("got process %d, %v", s.PID, err)
	}
}

// Commands that act on a status get none from before their request.
func TestStatusWaitsForACurrentOne(t *testing.T) {
	d := &staleTwice{}
	_, c := start(t, &d.fake, func(o *Options) { o.Daemon = d })
	if s, err := c.LastStatus(t.Context(), false); s.StaleSeconds == 0 || err != nil {
		t.Errorf("LastStatus has waited: %v", err)
	}
	if s, err := c.Status(t.Context(), false); s.StaleSeconds != 0 || err != nil {
		t.Errorf("the status is %v s old: %v", s.StaleSeconds, err)
	}
}

type staleTwice struct {
	fake
	requests atomic.Int64
}

func (d *staleTwice) Status(bool) status.Status {
	return status.Status{StaleSeconds: 3600 * float64(max(3-d.requests.Add(1), 0))}
}
