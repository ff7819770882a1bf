//go:build nightly

package s3_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/testutil/testserver"
)

// A wrong setting quickly causes a one-line error that names the setting.
func TestProbe(t *testing.T) {
	srv := s3test.Start(t)
	good := config(srv, srv.Bucket(t))
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "<html>welcome</html>")
	}))
	defer site.Close()
	empty := httptest.NewServer(http.NotFoundHandler())
	defer empty.Close()
	cases := []struct {
		name   string
		change func(*location.S3)
		want   []string
		kind   error
	}{
		{"bucket", func(c *location.S3) { c.Bucket = "no-such-bucket" }, []string{"store.s3.bucket", `"no-such-bucket"`}, objstore.ErrConfig},
		{"access_key", func(c *location.S3) { c.AccessKey = "somebody" }, []string{"store.s3.access_key"}, objstore.ErrAuth},
		{"secret_key", func(c *location.S3) { c.SecretKey = "wrong-secret" }, []string{"store.s3.secret_key"}, objstore.ErrAuth},
		{"region", func(c *location.S3) { c.Region = "eu-nowhere-1" }, []string{"store.s3.region"}, objstore.ErrConfig},
		{"endpoint_refused", func(c *location.S3) { c.Endpoint = "http://" + proxytest.ClosedPort(t) }, []string{"store.s3.endpoint", "connection refused"}, objstore.ErrTransient},
		{"endpoint_unknown_host", func(c *location.S3) { c.Endpoint = "http://nowhere.onion.:9000" }, []string{"store.s3.endpoint"}, objstore.ErrTransient},
		{"endpoint_without_tls", func(c *location.S3) { c.Endpoint = strings.Replace(c.Endpoint, "http:", "https:", 1) }, []string{"store.s3.endpoint", "TLS"}, objstore.ErrConfig},
		{"endpoint_is_a_web_site", func(c *location.S3) { c.Endpoint = site.URL }, []string{"endpoint"}, objstore.ErrConfig},
		{"endpoint_knows_nothing", func(c *location.S3) { c.Endpoint = empty.URL }, []string{"store.s3.endpoint"}, nil},
		{"endpoint_is_silent", func(c *location.S3) { c.Endpoint = "http://" + proxytest.SilentPort(t) }, []string{strings.TrimPrefix("http://127.0.0.1", "http://")}, objstore.ErrTransient},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			cfg := good
			c.change(&cfg)
			start := time.Now()
			_, err := objstore.Probe(t.Context(), open(t, cfg), "tierfs")
			// A probe is guaranteed to give up on a request after 5 s.
			if d := time.Since(start); d > 20*time.Second {
				t.Errorf("took %v", d)
			}
			checkLine(t, err, c.want...)
			t.Log(err)
		})
	}
}

// Without a region in the settings, the client uses the one that a real server's error names.
func TestRegionOfARealServer(t *testing.T) {
	t.Setenv("AWS_REGION", "")
	t.Setenv("AWS_DEFAULT_REGION", "")
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "bucket"), 0o755); err != nil {
		t.Fatal(err)
	}

	program, err := testserver.Program("versitygw")
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, dir, "127.0.0.1:0", "eu-west-1", s3test.AccessKey, s3test.SecretKey)
	server, endpoint, err := testserver.Start(cmd, "listening on ")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := server.Stop(); err != nil {
			t.Error(err)
		}
	})

	store := open(t, location.S3{Bucket: "bucket", Endpoint: endpoint, AccessKey: s3test.AccessKey, SecretKey: s3test.SecretKey})
	if _, err := objstore.Probe(t.Context(), store, "tierfs"); err != nil {
		t.Error(err)
	}
}
