package gcs_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/gcs"
	"github.com/tierfs/tierfs/internal/objstore/gcs/gcstest"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// Tokens expire and are renewed without a failed call.
func TestTokensUnderLoad(t *testing.T) {
	c := startCloud(t)
	c.life = 60
	s := c.open(t, c.account(t, "a"))
	if _, err := s.Put(t.Context(), "k", body(7, 1000), absent); err != nil {
		t.Fatal(err)
	}
	issued := func() (n int) { c.set(func() { n = c.issued }); return n }
	var wg sync.WaitGroup
	var calls atomic.Int64
	for w := range 4 {
		wg.Go(func() {
			for issued() < 5 {
				calls.Add(1)
				if _, err := read(t.Context(), s, "k", 0, 100); err != nil {
					t.Error(err)
				}
				if _, err := s.Put(t.Context(), fmt.Sprint(w), body(1, 10), objstore.PutOptions{}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	t.Logf("%d rounds", calls.Load())
}

// Rejected credentials are reloaded, at most once a minute.
func TestRenewal(t *testing.T) {
	for name, deny := range map[string]func(call int) (int, string){
		"403_once": func(call int) (int, string) { return map[int]int{2: 403}[call], "forbidden" },
		"401_once": func(call int) (int, string) { return map[int]int{2: 401}[call], "authError" },
		"revoked":  nil,
	} {
		t.Run(name, func(t *testing.T) {
			c := startCloud(t)
			s := c.open(t, c.account(t, "a"))
			if _, err := s.Put(t.Context(), "k", body(7, 1000), absent); err != nil {
				t.Fatal(err)
			}
			c.account(t, "b") // rotated
			c.set(func() {
				c.deny = deny
				if deny == nil {
					clear(c.valid)
				}
			})
			if _, err := s.Head(t.Context(), "k"); err != nil || c.calls != 3 {
				t.Fatalf("%d requests, %v", c.calls, err)
			}
			c.set(func() { clear(c.valid) })
			_, err := s.Head(t.Context(), "k")
			if !errors.Is(err, objstore.ErrAuth) || objstore.Class(err) != "auth" || c.calls != 4 {
				t.Fatalf("again within the minute: %d requests, %v", c.calls, err)
			}
		})
	}
}

// When a token is revoked, all requests in flight get the new token, not only the first.
func TestRenewalTogether(t *testing.T) {
	c := startCloud(t)
	s := c.open(t, c.account(t, "a"))
	if _, err := s.Put(t.Context(), "k", body(7, 1000), absent); err != nil {
		t.Fatal(err)
	}
	const together = 8
	var arrived sync.WaitGroup
	arrived.Add(together)
	var refused atomic.Int32
	c.set(func() {
		clear(c.valid)
		c.store.Accept(func(auth string) bool {
			c.mu.Lock()
			ok := c.valid[auth]
			c.mu.Unlock()
			if !ok && refused.Add(1) <= together {
				arrived.Done()
				arrived.Wait()
			}
			return ok
		})
	})
	var wg sync.WaitGroup
	for range together {
		wg.Go(func() {
			if _, err := s.Head(t.Context(), "k"); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if n := refused.Load(); n != together {
		t.Errorf("%d requests were refused", n)
	}
}

// The SDK logs no secret, even with all its logging enabled.
func TestSecretsLogged(t *testing.T) {
	t.Setenv("GOOGLE_SDK_GO_LOGGING_LEVEL", "debug")
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	stdout, stderr := os.Stdout, os.Stderr
	os.Stdout, os.Stderr = log, log
	c := startCloud(t)
	s, err := gcs.New(t.Context(), location.GCS{Bucket: c.store.Bucket(nil), Endpoint: c.URL, CAFile: c.ca, CredentialsFile: c.account(t, "a")})
	if err == nil {
		_, err = s.Put(t.Context(), "k", body(7, 1000), absent)
		_, headErr := s.Head(t.Context(), "k") // unlike Put, it uses Google's client
		err = errors.Join(err, headErr, s.Close())
	}
	os.Stdout, os.Stderr = stdout, stderr
	printed, readErr := os.ReadFile(log.Name())
	if err := errors.Join(err, readErr); err != nil {
		t.Fatal(err)
	}
	for _, secret := range secrets {
		if strings.Contains(string(printed), secret) {
			t.Errorf("%q in %s", secret, printed)
		}
	}
}

// Failures to get a token have the right error class, and their messages contain no secrets.
func TestTokenFailures(t *testing.T) {
	c := startCloud(t)
	echo := func(status int, format string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(status)
			fmt.Fprintf(w, format, r.FormValue("assertion"))
		}
	}
	for name, f := range map[string]struct {
		sts  http.HandlerFunc
		want error
		says string
	}{
		"refused":   {echo(400, `{"error":"invalid_grant","error_description":"Invalid JWT Signature.","more":%q}`), objstore.ErrAuth, "invalid_grant Invalid JWT Signature."},
		"echoed":    {echo(400, `you sent %s`), objstore.ErrAuth, "returned 400"},
		"down":      {echo(503, `%s`), objstore.ErrTransient, "returned 503"},
		"throttled": {echo(429, `%s`), objstore.ErrTransient, "returned 429"},
		"no_token":  {echo(200, `{"not_a_token":%q}`), objstore.ErrAuth, "credentials"},
		"reset":     {reset, objstore.ErrTransient, "the token server"},
	} {
		t.Run(name, func(t *testing.T) {
			c.set(func() { c.sts = f.sts })
			s := c.open(t, c.account(t, "a"))
			for _, op := range operations {
				err := op.run(t.Context(), s)
				wantErr(t, err, f.want)
				checkLine(t, err, f.says)
			}
		})
	}
}

// Credential services on this machine are not contacted through the proxy, which would reach the
// service of its own host.
func TestTokenNearby(t *testing.T) {
	c := startCloud(t)
	nearby := httptest.NewServer(okHandler("a token"))
	defer nearby.Close()
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusBadGateway)
	}))
	defer proxy.Close()
	file := filepath.Join(c.dir, "external.json")
	text := fmt.Sprintf(`{"type": "external_account", "audience": "a", "subject_token_type": "urn:ietf:params:oauth:token-type:jwt",
		"token_url": "%s/token", "credential_source": {"url": %q}}`, c.URL, nearby.URL)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	s := open(t, location.GCS{Bucket: "b", Endpoint: c.URL, CAFile: c.ca, CredentialsFile: file, Proxy: proxy.URL})
	_, err := s.Head(t.Context(), "k") // requests to the store use the proxy
	if c.issued != 1 || err == nil {
		t.Errorf("%d tokens were issued; %v", c.issued, err)
	}
}

// A hanging token server blocks a call no longer than its context allows, and is not mistaken for
// the store.
func TestTokenHangs(t *testing.T) {
	c := startCloud(t)
	release := make(chan struct{})
	c.set(func() { c.sts = func(http.ResponseWriter, *http.Request) { <-release } })
	s := c.open(t, c.account(t, "a"))
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, err := s.Head(ctx, "k")
	close(release)
	wantErr(t, err, context.DeadlineExceeded)
	checkLine(t, err, "no response from the credentials provider (service_account)")
}

// The environment supplies credentials as it does for the SDK, but no other setting.
func TestEnvironment(t *testing.T) {
	c := startCloud(t)
	t.Setenv("HOME", c.dir)
	trap := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("%s %s went to STORAGE_EMULATOR_HOST", r.Method, r.URL)
	}))
	defer trap.Close()
	t.Setenv("STORAGE_EMULATOR_HOST", trap.URL)
	t.Run("file", func(t *testing.T) {
		t.Setenv("GOOGLE_APPLICATION_CREDENTIALS", c.account(t, "a"))
		if _, err := c.open(t, "").Put(t.Context(), "k", body(1, 1), absent); err != nil {
			t.Fatal(err)
		}
	})
	t.Run("missing_file", func(t *testing.T) {
		t.Setenv("GOOGLE_APPLICATION_CREDENTIALS", "/none/such.json")
		_, err := c.open(t, "").Put(t.Context(), "k", body(1, 1), absent)
		wantErr(t, err, objstore.ErrAuth)
		checkLine(t, err, "(GOOGLE_APPLICATION_CREDENTIALS)", "/none/such.json")
	})
	t.Run("refused_file", func(t *testing.T) {
		t.Setenv("GOOGLE_APPLICATION_CREDENTIALS", c.account(t, "a"))
		c.deny = func(int) (int, string) { return 401, "authError" }
		defer func() { c.deny = nil }()
		checkLine(t, storetest.ErrOf(c.open(t, "").Put(t.Context(), "k", body(1, 1), absent)), "GOOGLE_APPLICATION_CREDENTIALS: the credentials are not valid")
	})
	t.Run("metadata_server", func(t *testing.T) {
		t.Setenv("GOOGLE_APPLICATION_CREDENTIALS", "")
		imds := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/instance/service-accounts/default/token") && r.Header.Get("Metadata-Flavor") == "Google" {
				c.token(w, r)
				return
			}
			http.NotFound(w, r)
		}))
		defer imds.Close()
		t.Setenv("GCE_METADATA_HOST", strings.TrimPrefix(imds.URL, "http://"))
		if _, err := c.open(t, "").Put(t.Context(), "k", body(1, 1), absent); err != nil {
			t.Fatal(err)
		}
	})
	t.Run("none_over_http", func(t *testing.T) {
		t.Setenv("GOOGLE_APPLICATION_CREDENTIALS", c.account(t, "a"))
		srv := gcstest.Start(t)
		srv.Accept(func(auth string) bool { return auth == "" })
		s := open(t, location.GCS{Bucket: srv.Bucket(nil), Endpoint: srv.Endpoint})
		if _, err := s.Put(t.Context(), "k", body(1, 1), absent); err != nil {
			t.Fatal(err)
		}
	})
}

// A token stays in use while its early renewal hangs, and after that has failed.
func TestFailingRenewal(t *testing.T) {
	c := startCloud(t)
	c.life = 200
	s := c.open(t, c.account(t, "a"))
	put := func() {
		if _, err := s.Put(t.Context(), "k", body(7, 10), objstore.PutOptions{}); err != nil {
			t.Error(err)
		}
	}
	put()

	release := make(chan struct{})
	c.set(func() {
		c.sts = func(w http.ResponseWriter, _ *http.Request) {
			<-release
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	put()
	close(release)
	put()
}
