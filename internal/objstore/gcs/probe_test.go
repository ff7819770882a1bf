package gcs_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/gcs"
	"github.com/tierfs/tierfs/internal/objstore/gcs/gcstest"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// secrets are strings that occur in tokens, keys and assertions.
var secrets = []string{"secret", "PRIVATE KEY", "eyJ"}

// checkLine is storetest.Line with the secrets of these tests.
func checkLine(t *testing.T, err error, want ...string) {
	t.Helper()
	storetest.Line(t, err, secrets, want...)
}

// A probe succeeds and leaves no object if each name may change only once a second.
func TestProbeSlowly(t *testing.T) {
	srv := gcstest.Start(t)
	srv.LimitChanges()
	s := open(t, location.GCS{Bucket: srv.Bucket(nil), Endpoint: srv.Endpoint})
	r, err := objstore.Probe(t.Context(), s, "p")
	if err != nil || !r.Features.EnforcesChecksum || !r.Features.ConditionalPut {
		t.Errorf("%+v, %v", r.Features, err)
	}
	if page, err := s.List(t.Context(), "", "", objstore.ListOptions{}); err != nil || len(page.Objects) > 0 {
		t.Errorf("left: %+v, %v", page, err)
	}
	for i := 0; ; i++ { // until two changes come within a second
		key, began := fmt.Sprint("k", i), time.Now()
		if _, err := s.Put(t.Context(), key, body(1, 1), objstore.PutOptions{}); err != nil {
			t.Fatal(err)
		}
		if err := s.Delete(t.Context(), key); err != nil || time.Since(began) < time.Second {
			wantErr(t, err, objstore.ErrThrottled) // so the probe has met the limit, too
			return
		}
	}
}

// Bucket settings that work against tierfs are reported.
func TestInspect(t *testing.T) {
	type m = map[string]any
	rules := func(rules ...m) m { return m{"lifecycle": m{"rule": rules}} }
	expire, move := m{"type": "Delete"}, m{"type": "SetStorageClass", "storageClass": "ARCHIVE"}
	srv := gcstest.Start(t)
	for name, c := range map[string]struct {
		settings m
		want     []string
	}{
		"nothing":          {nil, nil},
		"versioning":       {m{"versioning": m{"enabled": true}}, []string{"versioned"}},
		"no_versioning":    {m{"versioning": m{"enabled": false}}, nil},
		"retention":        {m{"retentionPolicy": m{"retentionPeriod": "3600", "effectiveTime": "2026-01-01T00:00:00Z"}}, []string{"retention policy: objects cannot be deleted or replaced for 1h0m0s"}},
		"hold":             {m{"defaultEventBasedHold": true}, []string{"hold"}},
		"soft_delete":      {m{"softDeletePolicy": m{"retentionDurationSeconds": "604800"}}, []string{"soft delete: deleted objects are billed for 168h0m0s"}},
		"no_soft_delete":   {m{"softDeletePolicy": m{"retentionDurationSeconds": "0"}}, nil},
		"multi_region":     {m{"locationType": "multi-region", "location": "US"}, []string{"multi-region US: replication"}},
		"dual_region":      {m{"locationType": "dual-region", "location": "EUR4"}, []string{"dual-region EUR4: replication"}},
		"one_region":       {m{"locationType": "region", "location": "US-EAST1"}, nil},
		"namespace":        {m{"hierarchicalNamespace": m{"enabled": true}}, []string{"hierarchical namespace"}},
		"expiry":           {rules(m{"action": expire, "condition": m{"age": 30}}), []string{"rule 1 deletes objects after 30 days"}},
		"move":             {rules(m{"action": move, "condition": m{"age": 30, "matchesPrefix": []string{"tierfs/v"}}}), nil},
		"above":            {rules(m{"action": expire, "condition": m{"age": 30, "matchesPrefix": []string{"x", "tier"}}}), []string{"rule 1 deletes"}},
		"elsewhere":        {rules(m{"action": expire, "condition": m{"age": 30, "matchesPrefix": []string{"logs/", "tierfs2"}}}), nil},
		"noncurrent":       {rules(m{"action": expire, "condition": m{"daysSinceNoncurrentTime": 3}}, m{"action": expire, "condition": m{"isLive": false}}), nil},
		"custom_time":      {rules(m{"action": expire, "condition": m{"daysSinceCustomTime": 3}}), nil},
		"unfinished":       {rules(m{"action": m{"type": "AbortIncompleteMultipartUpload"}, "condition": m{"age": 1}}), nil},
		"second_of_two":    {rules(m{"action": expire, "condition": m{"numNewerVersions": 3}}, m{"action": expire, "condition": m{"age": 1}}), []string{"rule 2 deletes"}},
		"versions_expire":  {m{"versioning": m{"enabled": true}, "lifecycle": m{"rule": []m{{"action": expire, "condition": m{"daysSinceNoncurrentTime": 3}}}}}, nil},
		"several_together": {m{"versioning": m{"enabled": true}, "defaultEventBasedHold": true}, []string{"versioned", "hold"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, location.GCS{Bucket: srv.Bucket(c.settings), Endpoint: srv.Endpoint})
			r, err := objstore.Probe(t.Context(), s, "tierfs")
			if err != nil {
				t.Fatal(err)
			}
			if !slices.EqualFunc(r.Warnings, c.want, strings.Contains) {
				t.Errorf("%q, want %q", r.Warnings, c.want)
			}
		})
	}
	t.Run("may_not", func(t *testing.T) {
		p := proxytest.Start(t, srv.Endpoint)
		s := open(t, location.GCS{Bucket: srv.Bucket(m{"defaultEventBasedHold": true}), Endpoint: p.URL})
		p.SetFault(proxytest.Always("GET", errorHandler(403, "forbidden", "may not")))
		if w, _ := s.Inspect(t.Context(), "p"); len(w) > 0 {
			t.Errorf("%q", w)
		}
		_, unread := s.Inspect(t.Context(), "p")
		checkLine(t, errors.New(strings.Join(unread, "; ")), "soft delete", "replication", "lack storage.buckets.get")
	})
}

// Settings that cannot work are refused before anything is sent.
func TestConfig(t *testing.T) {
	bad := filepath.Join(t.TempDir(), "bad.json")
	if err := os.WriteFile(bad, []byte(`{"type":"service_account","private_key":"very-secret`), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		change func(*location.GCS)
		want   string
	}{
		"no_bucket":             {func(c *location.GCS) { c.Bucket = "" }, "store.gcs.bucket"},
		"endpoint":              {func(c *location.GCS) { c.Endpoint = "127.0.0.1:9000" }, "store.gcs.endpoint"},
		"endpoint_secrets":      {func(c *location.GCS) { c.Endpoint = "http://me:very-secret@127.0.0.1:9000" }, "store.gcs.endpoint"},
		"endpoint_path":         {func(c *location.GCS) { c.Endpoint = "https://127.0.0.1/storage/v1" }, "store.gcs.endpoint"},
		"credentials_over_http": {func(c *location.GCS) { c.CredentialsFile = bad }, "store.gcs.credentials_file"},
		"no_file":               {func(c *location.GCS) { c.Endpoint, c.CredentialsFile = "", "/none.json" }, "store.gcs.credentials_file"},
		"bad_file":              {func(c *location.GCS) { c.Endpoint, c.CredentialsFile = "", bad }, "store.gcs.credentials_file"},
		"ca_file":               {func(c *location.GCS) { c.CAFile = "/none.pem" }, "store.ca_file"},
		"ca_file_empty":         {func(c *location.GCS) { c.CAFile = "/dev/null" }, "store.ca_file"},
		"proxy":                 {func(c *location.GCS) { c.Proxy = "me:very-secret@proxy" }, "store.proxy"},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := location.GCS{Bucket: "b", Endpoint: "http://127.0.0.1:1"}
			c.change(&cfg)
			_, err := gcs.New(t.Context(), cfg)
			checkLine(t, err, c.want)
		})
	}
	s := open(t, location.GCS{Bucket: "b", Endpoint: "http://127.0.0.1:1/"})
	if got, want := fmt.Sprint(s), "gcs: bucket b at http://127.0.0.1:1"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

// Calls fail while the server is down, and succeed after it restarts.
func TestOutage(t *testing.T) {
	srv := gcstest.Start(t)
	s := open(t, location.GCS{Bucket: srv.Bucket(nil), Endpoint: srv.Endpoint})
	storetest.Outage(t, s, srv.Stop, srv.Restart)
}
