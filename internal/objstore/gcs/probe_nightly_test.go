//go:build nightly

package gcs_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/gcs/gcstest"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
)

// A wrong setting quickly causes a one-line error that names the setting.
func TestProbe(t *testing.T) {
	srv := gcstest.Start(t)
	good := location.GCS{Bucket: srv.Bucket(nil), Endpoint: srv.Endpoint}
	site := httptest.NewServer(okHandler("<html>welcome</html>"))
	defer site.Close()
	empty := httptest.NewServer(http.NotFoundHandler())
	defer empty.Close()
	strict := gcstest.Start(t)
	strict.Accept(func(string) bool { return false })
	c := startCloud(t)
	for _, tc := range []struct {
		name   string
		change func(*location.GCS)
		want   []string
		kind   error
	}{
		{"bucket", func(c *location.GCS) { c.Bucket = "no-such-bucket" }, []string{"store.gcs.bucket", `"no-such-bucket"`}, objstore.ErrConfig},
		{"no_credentials", func(c *location.GCS) { c.Endpoint = strict.Endpoint }, []string{"store.gcs.credentials_file"}, objstore.ErrAuth},
		{"refused", func(c *location.GCS) { c.Endpoint = "http://" + proxytest.ClosedPort(t) }, []string{"store.gcs.endpoint", "connection refused"}, objstore.ErrTransient},
		{"without_tls", func(cfg *location.GCS) {
			cfg.Endpoint, cfg.CredentialsFile = strings.Replace(cfg.Endpoint, "http:", "https:", 1), c.account(t, "a")
			cfg.CAFile = c.ca
		}, []string{"store.gcs.endpoint", "TLS"}, objstore.ErrConfig},
		{"certificate", func(cfg *location.GCS) { cfg.Endpoint, cfg.CredentialsFile = c.URL, c.account(t, "a") }, []string{"store.ca_file", "not trusted"}, objstore.ErrConfig},
		{"web_site", func(c *location.GCS) { c.Endpoint = site.URL }, []string{"store.gcs.endpoint"}, objstore.ErrConfig},
		{"knows_nothing", func(c *location.GCS) { c.Endpoint = empty.URL }, []string{"store.gcs.endpoint"}, objstore.ErrTransient},
		{"silent", func(c *location.GCS) { c.Endpoint = "http://" + proxytest.SilentPort(t) }, []string{"127.0.0.1"}, objstore.ErrTransient},
	} {
		t.Run(tc.name, func(t *testing.T) {
			cfg := good
			tc.change(&cfg)
			start := time.Now()
			_, err := objstore.Probe(t.Context(), open(t, cfg), "tierfs")
			// A probe is guaranteed to give up on a request after 5 s.
			if d := time.Since(start); d > 20*time.Second {
				t.Errorf("took %v", d)
			}
			checkLine(t, err, tc.want...)
			if !errors.Is(err, tc.kind) {
				t.Errorf("%v is not %v", err, tc.kind)
			}
			t.Log(err)
		})
	}
}
