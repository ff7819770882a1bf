package s3_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/s3"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

// kinds lists the real-world stores that differ in required features. TestProbeOfKinds covers the
// optional features.
var kinds = map[string]s3test.Kind{
	"backblaze":  {RefusesChecksums: true, Refusal: s3test.Backblaze},
	"cloudflare": {RefusesChecksums: true, Refusal: s3test.Cloudflare, RefusesDeleteObjects: s3test.NotImplemented},
	"old_ceph":   {IgnoresChecksums: true, HidesMissing: true},
	"alibaba":    {IgnoresChecksums: true, OnlyVirtual: s3test.AlibabaStyle},
	"huawei":     {IgnoresChecksums: true, OnlyVirtual: s3test.HuaweiStyle, RefusesDeleteObjects: s3test.MethodNotAllowed},
	"garage":     {IgnoresChecksums: true, Region: "garage", WrongRegion: s3test.GarageRegion, WrongMD5: s3test.GarageMD5},
}

// memory opens the bucket of a new store of a kind.
func memory(t testing.TB, kind s3test.Kind, change ...func(*location.S3)) (*s3.Store, *s3test.Memory) {
	m := s3test.StartMemory(t, kind)
	cfg := location.S3{Bucket: s3test.Bucket, Endpoint: m.URL, AccessKey: s3test.AccessKey, SecretKey: s3test.SecretKey}
	if kind.OnlyVirtual.Status != 0 { // the proxy reaches the virtual host, which has no DNS entry
		cfg.Endpoint, cfg.Proxy = "http://oss.test", m.URL
	}
	for _, f := range change {
		f(&cfg)
	}
	return open(t, cfg), m
}

// A probe finds out what each kind supports, and leaves nothing behind.
func TestProbeOfKinds(t *testing.T) {
	all := objstore.Features{EnforcesChecksum: true, ReturnsChecksum: true, ConditionalPut: true, Metadata: true}
	// the probe's own object has no checksum
	ignores := objstore.Features{EnforcesChecksum: true, ConditionalPut: true, Metadata: true}
	for name, c := range map[string]struct {
		kind s3test.Kind
		want objstore.Features
	}{
		"amazon":           {s3test.Kind{}, all},
		"backblaze":        {kinds["backblaze"], all},
		"cloudflare":       {kinds["cloudflare"], all},
		"old_ceph":         {kinds["old_ceph"], ignores},
		"huawei":           {kinds["huawei"], ignores},
		"garage":           {kinds["garage"], ignores},
		"says_nothing":     {s3test.Kind{RefusesChecksums: true, Refusal: s3test.Refusal{Status: 400}}, all},
		"compares_nothing": {s3test.Kind{IgnoresChecksums: true, IgnoresMD5: true}, objstore.Features{ConditionalPut: true, Metadata: true}},
		"refuses_and_compares_nothing": {s3test.Kind{RefusesChecksums: true, Refusal: s3test.Backblaze, IgnoresMD5: true, RefusesConditions: true},
			objstore.Features{ReturnsChecksum: true, Metadata: true}},
	} {
		t.Run(name, func(t *testing.T) {
			s, m := memory(t, c.kind)
			r, err := objstore.Probe(t.Context(), s, "p")
			if err != nil || r.Features != c.want {
				t.Errorf("%+v, %v; want %+v", r.Features, err, c.want)
			}
			if keys := m.Keys(); len(keys) > 0 {
				t.Errorf("left: %q", keys)
			}
			m.Requests()
			refused := m.Refused()
			if err := objstore.PutVerified(t.Context(), s, "k", body(1, 1), objstore.PutOptions{}, r.Features, false); err != nil {
				t.Fatal(err)
			}
			want := []string{"PUT /k"}
			if !c.want.EnforcesChecksum {
				want = append(want, "HEAD /k", "GET /k")
			}
			if got := m.Requests(); !slices.Equal(got, want) {
				t.Errorf("an upload takes the requests %q, not %q", got, want)
			}
			s.Inspect(t.Context(), "p")
			if m.Refused() != refused {
				t.Error("what the probe has found out is tried again")
			}
		})
	}
}

// On an existing volume, a HEAD may be the first request, so it must detect the store's differences
// too.
func TestHeadDetectsDialect(t *testing.T) {
	s, m := memory(t, kinds["backblaze"])
	if _, err := s.Put(t.Context(), "k", body(1, 1), objstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	s = open(t, location.S3{Bucket: s3test.Bucket, Endpoint: m.URL, AccessKey: "a", SecretKey: "s"})
	for range 2 {
		if info, err := s.Head(t.Context(), "k"); err != nil || info.Size != 1 {
			t.Fatalf("%+v, %v", info, err)
		}
	}
	if got := strings.Join(m.Requests(), ", "); got != "PUT /k, GET /k, HEAD /k, HEAD /k" {
		t.Error(got)
	}
}

// Batch deletes also work on stores that reject the SDK's default checksum.
func TestDeleteObjects(t *testing.T) {
	s, m := memory(t, kinds["backblaze"])
	if err := s.Delete(t.Context(), "a", "b"); err != nil || m.Refused() != 0 || len(m.Requests()) != 1 {
		t.Errorf("%v; %d requests were refused", err, m.Refused())
	}
}

// An error that is unrelated to checksums does not disable them.
func TestUnclearRefusal(t *testing.T) {
	s, m := memory(t, s3test.Kind{RefusesConditions: true})
	if _, err := s.Put(t.Context(), "k", body(1, 1), objstore.PutOptions{IfAbsent: true}); !errors.Is(err, objstore.ErrUnsupported) {
		t.Fatal(err)
	}
	if _, err := s.Put(t.Context(), "k", body(1, 1), objstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	if info, err := s.Head(t.Context(), "k"); err != nil || !info.HasCRC {
		t.Errorf("%+v, %v, after %q", info, err, m.Requests())
	}
}

// If a proxy in front of the store rejects a large request with its own error page, the error names
// the proxy's setting.
func TestProxyLimit(t *testing.T) {
	s, _ := memory(t, s3test.Kind{MaxBody: 1 << 20})
	if _, err := objstore.Probe(t.Context(), s, ""); err != nil {
		t.Fatal(err)
	}
	_, err := s.Put(t.Context(), "k", body(1, 3<<20), objstore.PutOptions{})
	wantErr(t, err, objstore.ErrTooLarge)
	checkLine(t, err, "client_max_body_size", "413")
}

// The region comes from the environment, also with a custom endpoint. If the store requires another
// region, the client switches unless the settings specify one.
func TestRegion(t *testing.T) {
	for name, c := range map[string]struct{ env, set, wants, problem string }{
		"none":               {"", "", "us-east-1", ""},
		"environment":        {"eu-west-1", "", "eu-west-1", ""},
		"environment_is_AWS": {"eu-west-1", "", "us-east-1", ""},
		"set":                {"eu-west-1", "de", "de", ""},
		"set_wrong":          {"eu-west-1", "de", "eu-west-1", "store.s3.region"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("AWS_REGION", c.env)
			t.Setenv("AWS_DEFAULT_REGION", "")
			s, m := memory(t, s3test.Kind{Region: c.wants}, func(cfg *location.S3) { cfg.Region = c.set })
			_, err := s.Head(t.Context(), "k") // the response does not name the region
			if c.problem != "" {
				checkLine(t, err, c.problem)
				return
			}
			wantErr(t, err, objstore.ErrNotFound)
			if known := c.wants == c.set || c.wants == c.env || c.env == ""; known != (m.Refused() == 0) {
				t.Errorf("%d requests were refused", m.Refused())
			}
			before := m.Refused()
			if _, err := s.List(t.Context(), "", "", objstore.ListOptions{}); err != nil || m.Refused() != before {
				t.Errorf("%v; what was found out is tried again", err)
			}
		})
	}
}

// The client switches to virtual-hosted-style requests if the store requires them, unless the
// settings say otherwise.
func TestVirtualOnly(t *testing.T) {
	via := func(style string) *s3.Store {
		s, _ := memory(t, kinds["alibaba"], func(cfg *location.S3) { cfg.URLStyle = style })
		return s
	}
	for _, style := range []string{"", "auto", "virtual"} {
		if _, err := objstore.Probe(t.Context(), via(style), "p"); err != nil {
			t.Errorf("%q: %v", style, err)
		}
	}
	_, err := objstore.Probe(t.Context(), via("path"), "p")
	checkLine(t, err, "store.s3.url_style", "virtual")
}

// Directory buckets can never work, and are rejected with a one-line error.
func TestDirectoryBucket(t *testing.T) {
	_, err := s3.New(t.Context(), location.S3{Bucket: "logs--usw2-az1--x-s3", Region: "us-west-2", AccessKey: "a", SecretKey: "s"})
	checkLine(t, err, "store.s3.bucket", "directory bucket")
}

// A credential service that does not respond is not mistaken for the store.
func TestSilentCredentials(t *testing.T) {
	bareEnvironment(t)
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	release := make(chan struct{})
	silent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		cancel(context.DeadlineExceeded) // the call times out exactly while it waits for this service
		<-release
		w.WriteHeader(http.StatusForbidden) // so the SDK does not ask again
	}))
	defer silent.Close()
	defer close(release)
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", silent.URL+"/keys")
	s := open(t, location.S3{Bucket: "b", Endpoint: "http://127.0.0.1:1"})
	_, err := s.Put(ctx, "k", body(1, 1), objstore.PutOptions{})
	wantErr(t, err, context.DeadlineExceeded)
	checkLine(t, err, "credentials", "container service")
	if strings.Contains(err.Error(), "endpoint") {
		t.Error(err)
	}
}
