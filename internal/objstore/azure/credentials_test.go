package azure_test

import (
	"cmp"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/azure"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// identity simulates the token service of a managed identity, and a store that accepts only its
// tokens.
type identity struct {
	issued, refuse atomic.Int64 // tokens issued; the store rejects those up to refuse
	puts           atomic.Int64
	status         atomic.Int64 // of the token service, 0 = 200
	refusing       func()       // called before a rejection, if not nil
	code           string       // of a rejection; InvalidAuthenticationInfo by default
}

// start points the SDK's credential chain at the token service, and returns a client of the
// simulated store. The store uses TLS with a certificate that the settings must name.
func (i *identity) start(t *testing.T, change ...func(*location.Azure)) *azure.Store {
	t.Helper()
	tokens := httptest.NewServer(http.HandlerFunc(i.token))
	t.Cleanup(tokens.Close)
	for _, k := range []string{"AZURE_TENANT_ID", "AZURE_CLIENT_SECRET", "AZURE_FEDERATED_TOKEN_FILE", "IMDS_ENDPOINT", "MSI_ENDPOINT", "MSI_SECRET", "IDENTITY_SERVER_THUMBPRINT"} {
		t.Setenv(k, "") // restored when the test ends
		os.Unsetenv(k)
	}
	t.Setenv("AZURE_CLIENT_ID", t.Name()) // the SDK caches tokens per identity, process-wide
	t.Setenv("AZURE_TOKEN_CREDENTIALS", "ManagedIdentityCredential")
	t.Setenv("IDENTITY_ENDPOINT", tokens.URL)
	t.Setenv("IDENTITY_HEADER", "very-secret-header")
	srv := httptest.NewTLSServer(http.HandlerFunc(i.put))
	t.Cleanup(srv.Close)
	ca := filepath.Join(t.TempDir(), "ca.pem")
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: srv.Certificate().Raw})
	if err := os.WriteFile(ca, cert, 0o600); err != nil {
		t.Fatal(err)
	}
	cfg := location.Azure{Account: "account", Container: "container", Endpoint: srv.URL, CAFile: ca}
	for _, f := range change {
		f(&cfg)
	}
	return open(t, cfg)
}

func (i *identity) token(w http.ResponseWriter, r *http.Request) {
	if status := int(i.status.Load()); status != 0 || r.Header.Get("X-IDENTITY-HEADER") != "very-secret-header" {
		w.WriteHeader(max(status, http.StatusUnauthorized))
		fmt.Fprint(w, `{"message":"very-secret-answer"}`)
		return
	}
	json.NewEncoder(w).Encode(map[string]any{
		"access_token": fmt.Sprintf("very-secret-%d", i.issued.Add(1)), "token_type": "Bearer",
		"resource": "https://storage.azure.com", "expires_on": fmt.Sprint(time.Now().Add(time.Hour).Unix()),
	})
}

func (i *identity) put(w http.ResponseWriter, r *http.Request) {
	io.Copy(io.Discard, r.Body)
	i.puts.Add(1)
	var n int64
	if _, err := fmt.Sscanf(r.Header.Get("Authorization"), "Bearer very-secret-%d", &n); err != nil || n <= i.refuse.Load() {
		if i.refusing != nil {
			i.refusing()
		}
		w.Header().Set("WWW-Authenticate", `Bearer authorization_uri="https://x" resource_id="y"`)
		errorHandler(401, cmp.Or(i.code, "InvalidAuthenticationInfo"))(w, r)
		return
	}
	w.WriteHeader(http.StatusCreated)
}

// A managed identity's token is fetched once, renewed at most once a minute when it is rejected,
// and never shown.
func TestIdentity(t *testing.T) {
	var i identity
	s := i.start(t)
	for range 3 {
		mustPut(t, s, "k", body(1, 1))
	}
	if i.issued.Load() != 1 || i.puts.Load() != 3 {
		t.Fatalf("%d tokens for %d Puts", i.issued.Load(), i.puts.Load())
	}
	i.refuse.Store(1)
	mustPut(t, s, "k", body(1, 1))
	if i.issued.Load() != 2 || i.puts.Load() != 5 {
		t.Fatalf("refused: %d tokens, %d Puts", i.issued.Load(), i.puts.Load())
	}
	i.refuse.Store(2)
	wantErr(t, storetest.ErrOf(s.Put(t.Context(), "k", body(1, 1), objstore.PutOptions{})), objstore.ErrAuth)
	if i.issued.Load() != 2 || i.puts.Load() != 6 {
		t.Fatalf("refused within the minute: %d tokens, %d Puts", i.issued.Load(), i.puts.Load())
	}
}

// Requests that are rejected concurrently are all retried with a single new token.
func TestIdentityTogether(t *testing.T) {
	const together = 8
	var arrived, all sync.WaitGroup
	arrived.Add(together)
	i := identity{refusing: func() { arrived.Done(); arrived.Wait() }}
	s := i.start(t)
	mustPut(t, s, "k", body(1, 1))
	i.refuse.Store(1)
	for range together {
		all.Go(func() {
			if _, err := s.Put(t.Context(), "k", body(1, 1), objstore.PutOptions{}); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if n := i.issued.Load(); n != 2 {
		t.Errorf("%d tokens", n)
	}
}

// Responses of the token service leak no secret into a log, and transient failures are
// distinguished from permanent ones.
func TestIdentityFails(t *testing.T) {
	for status, want := range map[int]error{400: objstore.ErrAuth, 401: objstore.ErrAuth, 403: objstore.ErrAuth} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			var i identity
			i.status.Store(int64(status))
			wantErr(t, storetest.ErrOf(i.start(t).Put(t.Context(), "k", body(1, 1), absent)), want)
		})
	}
	t.Run("names_the_variable", func(t *testing.T) {
		var i identity
		s := i.start(t)
		i.status.Store(401)
		checkLine(t, storetest.ErrOf(s.Put(t.Context(), "k", body(1, 1), absent)), "rejected the identity from AZURE_CLIENT_ID")
		i.status.Store(0)
		i.refuse.Store(1000)
		i.code = "AuthenticationFailed"
		checkLine(t, storetest.ErrOf(s.Put(t.Context(), "k", body(1, 1), absent)), "access denied: the identity from AZURE_CLIENT_ID")
	})
	t.Run("none", func(t *testing.T) {
		var i identity
		s := i.start(t, func(*location.Azure) { t.Setenv("AZURE_TOKEN_CREDENTIALS", "EnvironmentCredential") })
		_, err := s.Put(t.Context(), "k", body(1, 1), absent)
		wantErr(t, err, objstore.ErrAuth)
		checkLine(t, err, "store.azure.account_key")
	})
	t.Run("certificate", func(t *testing.T) {
		var i identity
		s := i.start(t, func(c *location.Azure) { c.CAFile = "" })
		_, err := s.Put(t.Context(), "k", body(1, 1), absent)
		wantErr(t, err, objstore.ErrConfig)
		checkLine(t, err, "store.ca_file")
	})
}
