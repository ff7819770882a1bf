package backend

import (
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/testutil/fakedns"
)

// TestMain keeps requests for test names away from a proxy. net/http reads the variable only once.
func TestMain(m *testing.M) {
	os.Setenv("NO_PROXY", "*")
	m.Run()
}

// While the name servers fail, the first read of each store goes to the address that an upload has
// found.
func TestReadUsesTheAddressOfAnUpload(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("GOOGLE_APPLICATION_CREDENTIALS", "")
	tokens := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"access_token": "token", "expires_in": 3600}`)
	}))
	defer tokens.Close()
	t.Setenv("GCE_METADATA_HOST", tokens.Listener.Addr().String())

	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusBadGateway)
	}))
	defer server.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}

	endpoint := strings.Replace(server.URL, "127.0.0.1", "example.com", 1) // the name in the certificate
	c := location.Config{
		CAFile: ca,
		S3:     location.S3{Bucket: "bucket", Endpoint: endpoint, AccessKey: "a", SecretKey: "s"},
		GCS:    location.GCS{Bucket: "bucket", Endpoint: endpoint},
		Azure:  location.Azure{Account: "account", Container: "container", Endpoint: endpoint, AccountKey: "a2V5"},
	}
	for _, c.Backend = range []string{"s3", "gcs", "azure"} {
		t.Run(c.Backend, func(t *testing.T) {
			names := fakedns.Start(t, "127.0.0.1:0", "example.com", "127.0.0.1")
			names.SetDefault(t)
			s, _, err := Open(t.Context(), c, nil)
			if err != nil {
				t.Fatal(err)
			}
			defer s.(io.Closer).Close()

			_, putErr := s.Put(t.Context(), "k", objstore.BytesBody(nil), objstore.PutOptions{})
			names.Fail(dnsmessage.RCodeServerFailure)
			_, getErr := s.GetRange(t.Context(), "k", 0, 1)
			for _, err := range []error{putErr, getErr} {
				if !strings.Contains(fmt.Sprint(err), "returned 502") {
					t.Errorf("the request has not reached the store: %v", err)
				}
			}
		})
	}
}
