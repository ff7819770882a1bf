package admin

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/metrics/status"
)

// TestStatusSocket checks that the socket for all users serves the status and nothing else.
func TestStatusSocket(t *testing.T) {
	f := &fake{status: status.Status{PID: 7}}
	s, control := start(t, f, nil)
	c := NewClient(statusDir(s.o.RunDir), volume)
	_, segments := c.Segments(t.Context(), "orders-0")
	_, evict := c.Evict(t.Context(), EvictRequest{All: true}, nil)
	for i, err := range []error{segments, evict, c.Pause(t.Context(), true), c.Upgrade(t.Context(), UpgradeRequest{Binary: "x"})} {
		if err == nil || len(f.calls) != 0 {
			t.Errorf("request %d: %v; calls: %v", i, err, f.calls)
		}
	}
	if err := os.RemoveAll(statusDir(s.o.RunDir)); err != nil {
		t.Fatal(err)
	}
	s.renewStatus()
	var idle net.Conn
	for range statusConnections {
		var err error
		if idle, err = net.Dial("unix", s.statusPath()); err != nil {
			t.Fatal(err)
		}
		defer idle.Close()
	}
	for _, c := range []*Client{control, c} {
		if status, err := c.Status(t.Context(), false); err != nil || status.PID != 7 {
			t.Errorf("%s with idle connections: %+v, %v", c.socket, status, err)
		}
	}
	if _, err := io.ReadAll(idle); err != nil { // the daemon closes it
		t.Error(err)
	}
}

// TestStatusDirectory checks that an administrator's restriction stays, and that a directory in
// which other users could replace the socket is refused.
func TestStatusDirectory(t *testing.T) {
	dir := tempDir(t)
	for mode, usable := range map[os.FileMode]bool{0o750: true, 0o777: false} {
		if err := os.Chmod(dir, mode); err != nil {
			t.Fatal(err)
		}
		l, err := listenStatus(filepath.Join(dir, "s"))
		if err == nil {
			l.Close()
		}
		if after, _ := ownDir(dir); (err == nil) != usable || after != uint32(mode) {
			t.Errorf("mode %o: %v, then mode %o", mode, err, after)
		}
	}
}

func TestNoStatusSocket(t *testing.T) {
	t.Parallel()
	_, err := NewClient(filepath.Join(tempDir(t), "run"), volume).unprivilegedStatus(t.Context(), "")
	if err == nil || !strings.Contains(err.Error(), "no status socket") {
		t.Errorf("got %v", err)
	}
}

func TestStatusSocketReusesTheStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{}
		routes := (&Server{o: Options{Daemon: f}}).statusRoutes()
		get := func() string {
			f.status.Unread++
			w := httptest.NewRecorder()
			routes.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/status", nil))
			return w.Body.String()
		}
		first := get()
		if get() != first {
			t.Error("the status was computed again at once")
		}
		time.Sleep(statusMaxAge)
		if get() == first {
			t.Error("the status was not computed again")
		}
	})
}

// A client whose credentials are unknown gets no text of the daemon.
func TestVerdict(t *testing.T) {
	const secret = "payroll"
	f := &fake{status: status.Status{
		Problems: []status.Problem{{Code: "store-away", Severity: status.SeverityError, Problem: secret, Fix: secret, Detail: secret}},
		Alerts:   []status.Alert{{Message: secret}}, Store: status.Store{Location: secret}, Topics: []status.Topic{{Name: secret}},
	}}
	w := httptest.NewRecorder()
	(&Server{o: Options{Daemon: f}}).statusRoutes().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/status?topics=true", nil))
	if got := w.Body.String(); strings.Contains(got, secret) || !strings.Contains(got, `"code":"store-away","severity":"error"`) {
		t.Errorf("got %s", got)
	}
}
