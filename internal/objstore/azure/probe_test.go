package azure_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/azure"
	"github.com/tierfs/tierfs/internal/objstore/azure/azuretest"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// probe checks that a wrong setting quickly causes a one-line error that names the setting.
func probe(t *testing.T, srv *azuretest.Server) {
	good := config(srv, srv.Container(t))
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "<html>welcome</html>")
	}))
	defer site.Close()
	empty := httptest.NewServer(http.NotFoundHandler())
	defer empty.Close()
	cases := []struct {
		name   string
		change func(*location.Azure)
		want   []string
		kind   error
	}{
		{"container", func(c *location.Azure) { c.Container = "no-such-container" }, []string{"store.azure.container", `"no-such-container"`}, objstore.ErrConfig},
		{"account_key", func(c *location.Azure) { c.AccountKey = wrongKey }, []string{"store.azure.account_key"}, objstore.ErrAuth},
		{"endpoint_refused", func(c *location.Azure) { c.Endpoint = "http://" + proxytest.ClosedPort(t) }, []string{"store.azure.endpoint", "connection refused"}, objstore.ErrTransient},
		{"endpoint_unknown_host", func(c *location.Azure) { c.Endpoint = "http://nowhere.onion.:9000" }, []string{"store.azure.endpoint"}, objstore.ErrTransient},
		{"endpoint_without_tls", func(c *location.Azure) { c.Endpoint = strings.Replace(c.Endpoint, "http:", "https:", 1) }, []string{"store.azure.endpoint", "TLS"}, objstore.ErrConfig},
		{"endpoint_is_a_web_site", func(c *location.Azure) { c.Endpoint = site.URL }, []string{"store.azure.endpoint"}, objstore.ErrConfig},
		{"endpoint_knows_nothing", func(c *location.Azure) { c.Endpoint = empty.URL }, []string{"store.azure.endpoint"}, objstore.ErrTransient},
		{"endpoint_is_silent", func(c *location.Azure) { c.Endpoint = "http://" + proxytest.SilentPort(t) }, []string{"store.azure.endpoint", "127.0.0.1"}, objstore.ErrTransient},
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
			wantErr(t, err, c.kind)
			checkLine(t, err, c.want...)
			t.Log(err)
		})
	}
}

// probeUnenforced checks that a service that ignores checksums is detected, and that uploads are
// then read back.
func probeUnenforced(t *testing.T, srv *azuretest.Server) {
	p := proxytest.Start(t, srv.Origin)
	s := through(t, p, srv)
	p.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "-bad") {
			w.WriteHeader(http.StatusCreated)
			return true
		}
		return false
	})
	report, err := objstore.Probe(t.Context(), s, "tierfs")
	want := objstore.Features{ReturnsChecksum: true, ConditionalPut: true, Metadata: true}
	if err != nil || report.Features != want {
		t.Errorf("%+v, %v", report.Features, err)
	}
}

// aliasedKeys checks that keys that the service would alter are rejected.
func aliasedKeys(t *testing.T, srv *azuretest.Server) {
	s := open(t, config(srv, srv.Container(t)))
	for _, key := range []string{`a\b`, "a.", "a./b", "a/b..", `\`} {
		wantErr(t, storetest.ErrOf(s.Put(t.Context(), key, body(1, 1), objstore.PutOptions{})), objstore.ErrInvalid)
		_, err := s.Head(t.Context(), key)
		wantErr(t, err, objstore.ErrInvalid)
		_, err = s.GetRange(t.Context(), key, 0, 1)
		wantErr(t, err, objstore.ErrInvalid)
		wantErr(t, s.Delete(t.Context(), "k", key), objstore.ErrInvalid)
	}
}

// The service's settings become warnings, and settings that it does not report are omitted.
func TestInspect(t *testing.T) {
	var forbidden atomic.Bool
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		h := w.Header()
		switch {
		case forbidden.Load():
			errorHandler(403, "AuthorizationPermissionMismatch")(w, r)
		case q.Get("comp") == "properties" && q.Get("restype") == "account":
			h.Set("x-ms-is-hns-enabled", "true")
		case q.Get("restype") == "container":
			h.Set("x-ms-has-immutability-policy", "true")
			h.Set("x-ms-immutable-storage-with-versioning-enabled", "true")
		case q.Get("comp") == "properties" && q.Get("restype") == "service":
			fmt.Fprint(w, "<StorageServiceProperties><DeleteRetentionPolicy><Enabled>true</Enabled><Days>7</Days></DeleteRetentionPolicy></StorageServiceProperties>")
		case r.Method == http.MethodPut:
			h.Set("x-ms-version-id", "2026-01-01T00:00:00.0000000Z")
			w.WriteHeader(http.StatusCreated)
		}
	}))
	defer srv.Close()
	s := open(t, location.Azure{Account: "account", Container: "container", Endpoint: srv.URL, AccountKey: wrongKey})
	if _, err := s.Put(t.Context(), "k", body(1, 1), objstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	lines, _ := s.Inspect(t.Context(), "tierfs")
	got := strings.Join(lines, "\n")
	for _, want := range []string{"hierarchical namespace", "immutability policy", "version-level immutability", "7 days", "blob versioning"} {
		if !strings.Contains(got, want) {
			t.Errorf("nothing of %q in:\n%s", want, got)
		}
	}
	forbidden.Store(true)
	if got, _ := open(t, location.Azure{Account: "account", Container: "container", Endpoint: srv.URL, AccountKey: wrongKey}).Inspect(t.Context(), ""); len(got) > 0 {
		t.Errorf("%q", got)
	}
	_, unread := s.Inspect(t.Context(), "")
	checkLine(t, errors.New(strings.Join(unread, "; ")), "soft delete", "replication", "403",
		"hierarchical namespace", "blobServices/getInfo/action", "blobServices/read")
	if strings.Contains(fmt.Sprint(unread), "Contributor") {
		t.Errorf("the advice is a role that cannot read the settings: %q", unread)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if got, _ := s.Inspect(ctx, ""); len(got) != 1 {
		t.Errorf("without a response: %q", got)
	}
}

// Settings that cannot work are refused before anything is sent.
func TestConfig(t *testing.T) {
	good := location.Azure{Account: "account", Container: "container", Endpoint: "http://127.0.0.1:1", AccountKey: wrongKey}
	for name, c := range map[string]struct {
		change func(*location.Azure)
		want   string
	}{
		"no_account":       {func(c *location.Azure) { c.Account = "" }, "store.azure.account"},
		"account":          {func(c *location.Azure) { c.Account = "My_Account" }, "store.azure.account"},
		"no_container":     {func(c *location.Azure) { c.Container = "" }, "store.azure.container"},
		"container":        {func(c *location.Azure) { c.Container = "a--b" }, "store.azure.container"},
		"container_path":   {func(c *location.Azure) { c.Container = "a/../b" }, "store.azure.container"},
		"container_long":   {func(c *location.Azure) { c.Container = strings.Repeat("a", 64) }, "store.azure.container"},
		"account_key":      {func(c *location.Azure) { c.AccountKey = "very-secret" }, "store.azure.account_key"},
		"endpoint":         {func(c *location.Azure) { c.Endpoint = "127.0.0.1:9000" }, "store.azure.endpoint"},
		"endpoint_secrets": {func(c *location.Azure) { c.Endpoint = "http://127.0.0.1:9000/?sig=very-secret" }, "store.azure.endpoint"},
		"token_over_http":  {func(c *location.Azure) { c.AccountKey = "" }, "store.azure.endpoint"},
		"ca_file":          {func(c *location.Azure) { c.CAFile = "/none.pem" }, "store.ca_file"},
		"ca_file_empty":    {func(c *location.Azure) { c.CAFile = "/dev/null" }, "store.ca_file"},
		"proxy":            {func(c *location.Azure) { c.Proxy = "me:very-secret@proxy" }, "store.proxy"},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := good
			c.change(&cfg)
			_, err := azure.New(cfg)
			checkLine(t, err, c.want)
		})
	}
	if s := open(t, good); strings.Contains(s.String(), wrongKey) || !strings.Contains(s.String(), "container") {
		t.Errorf("%q", s)
	}
	if _, err := azure.New(location.Azure{Account: "account", Container: "container", AccountKey: wrongKey}); err != nil {
		t.Error(errors.Unwrap(err))
	}
}

func TestGeoRedundancy(t *testing.T) {
	for sku, want := range map[string]bool{
		"Standard_LRS": false, "Standard_ZRS": false, "Premium_LRS": false,
		"Standard_GRS": true, "Standard_RAGRS": true, "Standard_GZRS": true, "Standard_RAGZRS": true,
	} {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("x-ms-sku-name", sku) }))
		defer srv.Close()

		s := open(t, location.Azure{Account: "account", Container: "container", Endpoint: srv.URL, AccountKey: wrongKey})
		warnings, unread := s.Inspect(t.Context(), "")
		if strings.Contains(fmt.Sprint(warnings), "replication") != want || unread != nil {
			t.Errorf("%s: warnings %q, unread %q", sku, warnings, unread)
		}
	}
}
