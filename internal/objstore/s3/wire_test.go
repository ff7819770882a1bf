package s3_test

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/s3"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// TestWire checks the wire format of a PUT.
func TestWire(t *testing.T) {
	type seen struct {
		http.Header
		length int64
		body   int64
		te     []string
	}
	got := make(chan seen, 1)
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n, _ := io.Copy(io.Discard, r.Body)
		got <- seen{r.Header.Clone(), r.ContentLength, n, r.TransferEncoding}
		w.Header().Set("ETag", `"1"`)
	}))
	defer srv.Close()
	cfg := location.S3{Bucket: "b", Endpoint: srv.URL, AccessKey: "a", SecretKey: "s", SSE: "aws:kms", SSEKMSKey: "key-id"}
	s := open(t, cfg)
	for _, size := range []int{0, 1, 3 << 20} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			b := body(7, size)
			opts := objstore.PutOptions{IfAbsent: true, Metadata: map[string]string{"start": "42"}, StorageClass: "GLACIER_IR"}
			if _, err := s.Put(t.Context(), "d/k.log", b, opts); err != nil {
				t.Fatal(err)
			}
			h := <-got
			if h.length != int64(size) || h.body != int64(size) || len(h.te) > 0 {
				t.Errorf("Content-Length %d, %d bytes, Transfer-Encoding %q", h.length, h.body, h.te)
			}
			want := map[string]string{
				"X-Amz-Checksum-Crc64nvme": base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint64(nil, b.CRC64NVME)),
				"X-Amz-Content-Sha256":     "UNSIGNED-PAYLOAD", "If-None-Match": "*", "X-Amz-Meta-Start": "42", "Content-Encoding": "",
				"X-Amz-Storage-Class": "GLACIER_IR", "X-Amz-Server-Side-Encryption": "aws:kms", "X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id": "key-id",
				"Accept-Encoding": "",
			}
			for k, v := range want {
				if h.Get(k) != v {
					t.Errorf("%s: %q, want %q", k, h.Get(k), v)
				}
			}
			if strings.Contains(h.Get("Authorization"), "accept-encoding") {
				t.Errorf("accept-encoding is signed: %s", h.Get("Authorization"))
			}
			for k := range h.Header {
				if (strings.HasPrefix(k, "X-Amz-Checksum-") && k != "X-Amz-Checksum-Crc64nvme") || k == "X-Amz-Trailer" || k == "X-Amz-Sdk-Checksum-Algorithm" {
					t.Errorf("the SDK added %s", k)
				}
			}
		})
	}
	if _, err := s.Put(t.Context(), "d/k.index", body(1, 1), objstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	if h := <-got; h.Get("X-Amz-Storage-Class") != "" || h.Get("If-None-Match") != "" {
		t.Errorf("class %q, condition %q", h.Get("X-Amz-Storage-Class"), h.Get("If-None-Match"))
	}
}

// Uploading and downloading 64 MiB allocates only a few MiB in total, including garbage.
func TestMemory(t *testing.T) {
	const size = 64 << 20
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		buf := make([]byte, 64<<10)
		if r.Method == http.MethodPut {
			io.CopyBuffer(struct{ io.Writer }{io.Discard}, r.Body, buf)
			w.Header().Set("ETag", `"1"`)
			return
		}
		w.Header().Set("Content-Range", fmt.Sprintf("bytes 0-%d/%d", size-1, size))
		w.Header().Set("Content-Length", fmt.Sprint(size))
		w.WriteHeader(206)
		for range size / len(buf) {
			w.Write(buf)
		}
	}))
	defer srv.Close()
	s := objstore.Decorate(open(t, location.S3{Bucket: "b", Endpoint: srv.URL, AccessKey: "a", SecretKey: "s"}), objstore.Options{})
	storetest.Memory(t, s, size, 8<<20)
}

// The client learns the store's clock immediately from its error response.
func TestSkew(t *testing.T) {
	var mu sync.Mutex
	var dates []string
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		mu.Lock()
		defer mu.Unlock()
		dates = append(dates, r.Header.Get("X-Amz-Date"))
		theirs := time.Now().Add(3 * time.Hour).UTC()
		w.Header().Set("Date", theirs.Format(http.TimeFormat))
		sent, err := time.Parse("20060102T150405Z", dates[len(dates)-1])
		if err != nil || theirs.Sub(sent).Abs() > 15*time.Minute {
			errorHandler(403, "RequestTimeTooSkewed")(w, r)
			return
		}
		w.Header().Set("ETag", `"1"`)
	}))
	defer srv.Close()
	s := open(t, location.S3{Bucket: "b", Endpoint: srv.URL, AccessKey: "a", SecretKey: "s"})
	for range 2 {
		if _, err := s.Put(t.Context(), "k", body(1, 100), objstore.PutOptions{}); err != nil {
			t.Fatalf("%v (%q)", err, dates)
		}
	}
	if len(dates) != 3 {
		t.Fatalf("requests at %q", dates)
	}
}

// Credentials from the SDK's chain are renewed once when rejected, and missing credentials are
// reported.
func TestCredentials(t *testing.T) {
	bareEnvironment(t)
	var mu sync.Mutex
	requests, refuse := 0, 0
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		requests++
		if requests <= refuse {
			errorHandler(400, "ExpiredToken")(w, r)
			return
		}
		w.Header().Set("ETag", `"1"`)
	}))
	defer srv.Close()
	t.Run("none", func(t *testing.T) {
		t.Setenv("AWS_ACCESS_KEY_ID", "")
		t.Setenv("AWS_SECRET_ACCESS_KEY", "")
		s := open(t, location.S3{Bucket: "b", Endpoint: srv.URL})
		_, err := objstore.Probe(t.Context(), s, "")
		checkLine(t, err, "no credentials", "store.s3.access_key")
		if !errors.Is(err, objstore.ErrAuth) {
			t.Errorf("%v", err)
		}
	})
	t.Run("renewed", func(t *testing.T) {
		t.Setenv("AWS_ACCESS_KEY_ID", "a")
		t.Setenv("AWS_SECRET_ACCESS_KEY", "s")
		s := open(t, location.S3{Bucket: "b", Endpoint: srv.URL})
		requests, refuse = 0, 1
		if _, err := s.Put(t.Context(), "k", body(1, 1), objstore.PutOptions{}); err != nil || requests != 2 {
			t.Fatalf("%d requests, %v", requests, err)
		}
		requests, refuse = 0, 1
		_, err := s.Put(t.Context(), "k", body(1, 1), objstore.PutOptions{})
		if !errors.Is(err, objstore.ErrAuth) || requests != 1 {
			t.Fatalf("again within the minute: %d requests, %v", requests, err)
		}
	})
}

// Settings that cannot work are refused before anything is sent.
func TestConfig(t *testing.T) {
	good := location.S3{Bucket: "b", Endpoint: "http://127.0.0.1:1", AccessKey: "a", SecretKey: "very-secret"}
	for name, c := range map[string]struct {
		change func(*location.S3)
		want   string
	}{
		"no_bucket":        {func(c *location.S3) { c.Bucket = "" }, "store.s3.bucket"},
		"one_key":          {func(c *location.S3) { c.AccessKey = "" }, "store.s3.access_key"},
		"static_no_keys":   {func(c *location.S3) { c.AccessKey, c.SecretKey, c.CredentialsSource = "", "", "static" }, "store.s3.credentials_source"},
		"source":           {func(c *location.S3) { c.CredentialsSource = "magic" }, "store.s3.credentials_source"},
		"url_style":        {func(c *location.S3) { c.URLStyle = "vhost" }, "store.s3.url_style"},
		"sse":              {func(c *location.S3) { c.SSE = "rot13" }, "store.s3.sse"},
		"endpoint":         {func(c *location.S3) { c.Endpoint = "127.0.0.1:9000" }, "store.s3.endpoint"},
		"endpoint_secrets": {func(c *location.S3) { c.Endpoint = "http://me:very-secret@127.0.0.1:9000" }, "store.s3.endpoint"},
		"ca_file":          {func(c *location.S3) { c.CAFile = "/none.pem" }, "store.ca_file"},
		"ca_file_empty":    {func(c *location.S3) { c.CAFile = "/dev/null" }, "store.ca_file"},
		"proxy":            {func(c *location.S3) { c.Proxy = "me:very-secret@proxy" }, "store.proxy"},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := good
			c.change(&cfg)
			_, err := s3.New(t.Context(), cfg)
			checkLine(t, err, c.want)
			if strings.Contains(fmt.Sprint(err), "very-secret") {
				t.Errorf("a secret in %q", err)
			}
		})
	}
	if s := open(t, good); strings.Contains(s.String(), "very-secret") || !strings.Contains(s.String(), "b") {
		t.Errorf("%q", s)
	}
}
