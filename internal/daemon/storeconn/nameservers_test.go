package storeconn

import (
	"encoding/pem"
	"io"
	"log/slog"
	"math"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/testutil/fakedns"
	"github.com/tierfs/tierfs/metrics"
)

// TestMain keeps requests for test names away from a proxy. net/http reads the variable only once.
func TestMain(m *testing.M) {
	os.Setenv("NO_PROXY", "*")
	m.Run()
}

// While all name servers are silent, a mount reads and uploads over new connections.
func TestSilentNameServers(t *testing.T) {
	names := fakedns.Start(t, "127.0.0.1:0", "example.com", "127.0.0.1") // the name in the certificate
	names.SetDefault(t)
	server := httptest.NewUnstartedServer(s3test.StartMemory(t, s3test.Kind{}))
	server.Config.SetKeepAlivesEnabled(false)
	server.StartTLS()
	defer server.Close()

	c := config.Default()
	c.Store.Backend, c.Store.CAFile = "s3", filepath.Join(t.TempDir(), "ca.pem")
	replaceFile(t, c.Store.CAFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	c.Store.S3.Bucket, c.Store.S3.AccessKey, c.Store.S3.SecretKey = s3test.Bucket, "key", "secret"
	c.Store.S3.Endpoint = strings.Replace(server.URL, "127.0.0.1", "example.com", 1)
	a, err := Connect(t.Context(), c, Volume{Root: NoVolume}, metrics.New(nil), slog.New(slog.DiscardHandler))
	must(t, err)
	t.Cleanup(func() { must(t, a.Close()) })

	names.Drop(math.MaxInt)
	const content = "a segment"
	must(t, storetest.ErrOf(a.Uploads.Put(t.Context(), "k", objstore.BytesBody([]byte(content)), objstore.PutOptions{})))
	body, err := a.Store.GetRange(t.Context(), "k", 0, int64(len(content)))
	must(t, err)
	defer body.Close()

	got, err := io.ReadAll(body)
	if err != nil || string(got) != content {
		t.Errorf("read %q: %v", got, err)
	}
}
