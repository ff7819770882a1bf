package serve

import (
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/tierfs/tierfs/internal/testutil/pipetest"
)

func TestAdminConnectionsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := pipetest.Listen()
		server := newAdminServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), slog.New(slog.DiscardHandler))
		go server.Serve(l)
		defer server.Close()
		wantServed := func(when string, want bool) {
			t.Helper()
			synctest.Wait()
			began, conn := time.Now(), l.Dial()
			io.WriteString(conn, "GET / HTTP/1.1\r\nHost: h\r\n\r\n")
			response, _ := io.ReadAll(conn)
			if got := strings.Contains(string(response), "200 OK"); got != want || time.Since(began) > 0 {
				t.Errorf("%s: got %q after %v", when, response, time.Since(began))
			}
		}

		for range adminConnections - 1 {
			l.Dial()
		}
		wantServed("at the limit", true)
		synctest.Wait()
		l.Dial()
		wantServed("beyond the limit", false)
		time.Sleep(adminReadTimeout)
		wantServed("after the silent connections have timed out", true)
	})
}

// The last value of a deleted topic is scraped once.
func TestDeletedTopicLosesItsSeries(t *testing.T) {
	registry := prometheus.NewRegistry()
	m := NewMetrics(registry)
	m.served.existing = func() []string { return []string{"lasting"} }
	m.addServed("lasting", 1)
	m.addServed("deleted", 1)

	for scrape, want := range []int{2, 1, 1} {
		if n, err := testutil.GatherAndCount(registry, "tierfs_serve_bytes_total"); n != want || err != nil {
			t.Errorf("scrape %d has %d series, want %d: %v", scrape, n, want, err)
		}
	}
}
