package gcs_test

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore/gcs"
	"github.com/tierfs/tierfs/internal/objstore/gcs/gcstest"
	"github.com/tierfs/tierfs/internal/objstore/location"
)

// cloud simulates a TLS store that requires tokens, and the server that issues them.
type cloud struct {
	*httptest.Server
	store *gcstest.Server
	ca    string // file with the certificate
	dir   string

	mu     sync.Mutex
	valid  map[string]bool  // tokens, in header format
	issued int              // tokens
	life   int              // of a token, in seconds
	sts    http.HandlerFunc // responds instead of issuing a token
	calls  int              // of the store
	deny   func(call int) (status int, reason string)
}

func startCloud(t *testing.T) *cloud {
	c := &cloud{store: gcstest.Start(t), dir: t.TempDir(), valid: map[string]bool{}, life: 3600}
	c.store.Accept(func(auth string) bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.valid[auth]
	})
	mux := http.NewServeMux()
	mux.HandleFunc("/token", c.token)
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		c.mu.Lock()
		c.calls++
		status, reason := 0, ""
		if c.deny != nil {
			status, reason = c.deny(c.calls)
		}
		c.mu.Unlock()
		if status != 0 {
			gcstest.Refuse(w, status, reason, "said by the test")
			return
		}
		c.store.ServeHTTP(w, r)
	})
	c.Server = httptest.NewUnstartedServer(mux)
	c.Config.ErrorLog = log.New(io.Discard, "", 0) // of handshakes that a test breaks
	c.StartTLS()
	t.Cleanup(c.Close)
	c.ca = filepath.Join(c.dir, "ca.pem")
	block := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Certificate().Raw})
	if err := os.WriteFile(c.ca, block, 0o600); err != nil {
		t.Fatal(err)
	}
	return c
}

// token gives a token that is about to expire, so that the client looks for the next
// one at once.
func (c *cloud) token(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	sts := c.sts
	c.mu.Unlock()
	if sts != nil {
		sts(w, r)
		return
	}
	c.mu.Lock()
	c.issued++
	token, life := fmt.Sprintf("secret-token-%d", c.issued), c.life
	c.valid["Bearer "+token] = true
	c.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprintf(w, `{"access_token":%q,"expires_in":%d,"token_type":"Bearer"}`, token, life)
}

func (c *cloud) set(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// account writes the file of a service account.
func (c *cloud) account(t *testing.T, name string) string {
	t.Helper()
	key, err := rsa.GenerateKey(rand.Reader, 1024) // small, to be quick
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	b, err := json.Marshal(map[string]string{
		"type": "service_account", "client_email": name + "@project.example", "private_key_id": "1", "token_uri": c.URL + "/token",
		"private_key": string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})),
	})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(c.dir, "account.json")
	if err := os.WriteFile(file, b, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func (c *cloud) open(t *testing.T, file string) *gcs.Store {
	t.Helper()
	return open(t, location.GCS{Bucket: c.store.Bucket(nil), Endpoint: c.URL, CAFile: c.ca, CredentialsFile: file})
}
