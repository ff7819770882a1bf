package backend_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/backend"
	"github.com/tierfs/tierfs/internal/objstore/location"
)

// A throttled request for the bucket's settings must not cost the probe its warning.
func TestInspectRetriesThrottledRequests(t *testing.T) {
	for kind, c := range map[string]struct{ response, warning string }{
		"s3":    {"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>", "versioned"},
		"gcs":   {`{"kind":"storage#bucket","versioning":{"enabled":true}}`, "versioned"},
		"azure": {"", "hierarchical namespace"},
	} {
		t.Run(kind, func(t *testing.T) {
			var requests atomic.Int64
			srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				if requests.Add(1) == 1 {
					http.Error(w, "<html>Too Many Requests</html>", http.StatusTooManyRequests)
					return
				}
				w.Header().Set("x-ms-is-hns-enabled", "true")
				fmt.Fprint(w, c.response)
			}))
			defer srv.Close()
			s, _, err := backend.Open(t.Context(), location.Config{
				Backend: kind,
				S3:      location.S3{Bucket: "b", Endpoint: srv.URL, AccessKey: "a", SecretKey: "s"},
				GCS:     location.GCS{Bucket: "b", Endpoint: srv.URL},
				Azure:   location.Azure{Account: "account", Container: "container", Endpoint: srv.URL, AccountKey: "a2V5"},
			}, slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			if got, _ := s.(objstore.Inspector).Inspect(t.Context(), "p"); !strings.Contains(strings.Join(got, "\n"), c.warning) {
				t.Errorf("the warnings are %q", got)
			}
		})
	}
}
