package azure_test

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc64"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/azure"
	"github.com/tierfs/tierfs/internal/objstore/azure/azuretest"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// fake returns a store whose service is simulated by a handler.
func fake(t *testing.T, h http.HandlerFunc, change ...func(*location.Azure)) *azure.Store {
	t.Helper()
	srv := httptest.NewServer(h)
	t.Cleanup(srv.Close)
	cfg := location.Azure{Account: "account", Container: "container", Endpoint: srv.URL, AccountKey: wrongKey}
	for _, f := range change {
		f(&cfg)
	}
	return open(t, cfg)
}

// TestWire checks the wire format of a Put.
func TestWire(t *testing.T) {
	type seen struct {
		http.Header
		length, body int64
		te           []string
	}
	got := make(chan seen, 1)
	s := fake(t, func(w http.ResponseWriter, r *http.Request) {
		n, _ := io.Copy(io.Discard, r.Body)
		got <- seen{r.Header.Clone(), r.ContentLength, n, r.TransferEncoding}
		w.WriteHeader(http.StatusCreated)
	})
	polynomial := crc64.MakeTable(0x9A6C9329AC4BC9B5) // the polynomial that Azure uses
	for _, size := range []int{0, 1, 3 << 20} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			b := body(7, size)
			opts := objstore.PutOptions{IfAbsent: true, Metadata: map[string]string{"start": "42", "9end": "x"}, StorageClass: "Cool"}
			if _, err := s.Put(t.Context(), "d/k.log", b, opts); err != nil {
				t.Fatal(err)
			}
			h := <-got
			if h.length != int64(size) || h.body != int64(size) || len(h.te) > 0 {
				t.Errorf("Content-Length %d, %d bytes, Transfer-Encoding %q", h.length, h.body, h.te)
			}
			sum := crc64.Checksum([]byte(strings.Repeat("\x07", size)), polynomial)
			want := map[string]string{
				"X-Ms-Content-Crc64":         base64.StdEncoding.EncodeToString(binary.LittleEndian.AppendUint64(nil, sum)),
				"X-Ms-Meta-Tierfs_crc64nvme": fmt.Sprintf("%016x", sum),
				"X-Ms-Blob-Type":             "BlockBlob", "If-None-Match": "*", "X-Ms-Meta-Start": "42", "X-Ms-Meta-_9end": "x",
				"X-Ms-Access-Tier": "Cool", "Content-Md5": "", "X-Ms-Blob-Content-Md5": "",
			}
			for k, v := range want {
				if h.Get(k) != v {
					t.Errorf("%s: %q, want %q", k, h.Get(k), v)
				}
			}
			if waits := h.Get("Expect") != ""; waits != (size >= 1<<20) {
				t.Errorf("Expect: %q", h.Get("Expect"))
			}
		})
	}
	if _, err := s.Put(t.Context(), "d/k.index", body(1, 1), objstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	if h := <-got; h.Get("X-Ms-Access-Tier") != "" || h.Get("If-None-Match") != "" {
		t.Errorf("tier %q, condition %q", h.Get("X-Ms-Access-Tier"), h.Get("If-None-Match"))
	}
}

// Uploading and downloading 64 MiB allocates only a few MiB in total, including garbage.
func TestMemory(t *testing.T) {
	const size = 64 << 20
	s := objstore.Decorate(fake(t, func(w http.ResponseWriter, r *http.Request) {
		buf := make([]byte, 64<<10)
		if r.Method == http.MethodPut {
			io.CopyBuffer(struct{ io.Writer }{io.Discard}, r.Body, buf)
			w.WriteHeader(http.StatusCreated)
			return
		}
		w.Header().Set("Content-Range", fmt.Sprintf("bytes 0-%d/%d", size-1, size))
		w.Header().Set("Content-Length", fmt.Sprint(size))
		w.WriteHeader(206)
		for range size / len(buf) {
			w.Write(buf)
		}
	}), objstore.Options{})
	storetest.Memory(t, s, size, 8<<20)
}

// connections checks that uploads and reads have separate pools, and that an idle connection is
// reused only until the idle timeout.
func connections(t *testing.T, srv *azuretest.Server) {
	proxytest.CheckPools(t, srv.Origin, func(p *proxytest.Proxy, idle time.Duration) objstore.Store {
		return through(t, p, srv, func(c *location.Azure) { c.IdleTimeout = idle })
	})
}

// The client learns the store's clock immediately from its error response.
func TestSkew(t *testing.T) {
	dates := make(chan string, 10)
	s := fake(t, func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		theirs := time.Now().Add(3 * time.Hour)
		w.Header().Set("Date", theirs.UTC().Format(http.TimeFormat))
		dates <- r.Header.Get("x-ms-date")
		sent, err := http.ParseTime(r.Header.Get("x-ms-date"))
		if err == nil && theirs.Sub(sent).Abs() < 15*time.Minute {
			w.WriteHeader(http.StatusCreated)
			return
		}
		w.Header().Set("x-ms-error-code", "AuthenticationFailed")
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, "<Error><Code>AuthenticationFailed</Code><Message>m</Message><AuthenticationErrorDetail>Request date header too old: 'x'</AuthenticationErrorDetail></Error>")
	})
	for range 2 {
		if _, err := s.Put(t.Context(), "k", body(1, 100), objstore.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if n := len(dates); n != 3 {
		t.Fatalf("%d requests", n)
	}
}

// Requests use the configured proxy, and never bypass it.
func TestProxy(t *testing.T) {
	hosts := make(chan string, 10)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		hosts <- r.URL.Host
		w.WriteHeader(http.StatusCreated)
	}))
	defer proxy.Close()
	s := open(t, location.Azure{Account: "account", Container: "container", Endpoint: "http://store.invalid", AccountKey: wrongKey, Proxy: proxy.URL})
	mustPut(t, s, "k", body(1, 1))
	if host := <-hosts; host != "store.invalid" {
		t.Errorf("a request for %s", host)
	}
}
