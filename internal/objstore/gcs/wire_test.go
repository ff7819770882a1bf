package gcs_test

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"mime"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/gcs/gcstest"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// TestWire checks the wire format of an upload.
func TestWire(t *testing.T) {
	srv := gcstest.Start(t)
	p := proxytest.Start(t, srv.Endpoint)
	bucket := srv.Bucket(nil)
	s := open(t, location.GCS{Bucket: bucket, Endpoint: p.URL})
	seen := make(chan *http.Request, 1)
	resource := make(chan map[string]any, 1)
	p.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		seen <- r
		_, params, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
		if err != nil {
			t.Error(err)
		}
		part, err := multipart.NewReader(r.Body, params["boundary"]).NextPart()
		if err != nil {
			t.Error(err)
		}
		var sent map[string]any
		if err := json.NewDecoder(part).Decode(&sent); err != nil {
			t.Error(err)
		}
		io.Copy(io.Discard, r.Body)
		resource <- sent
		gcstest.Refuse(w, http.StatusBadRequest, "invalid", "said by the test")
		return true
	})
	for _, opts := range []objstore.PutOptions{
		{IfAbsent: true, Metadata: map[string]string{"start": "42"}, StorageClass: "NEARLINE"}, {},
	} {
		b := body(7, 3<<20)
		_, _ = s.Put(t.Context(), "d/k.log", b, opts) // only the request matters
		r, sent := <-seen, <-resource
		if r.Method != "POST" || r.URL.Path != "/upload/storage/v1/b/"+bucket+"/o" || r.URL.Query().Get("uploadType") != "multipart" || r.URL.Query().Get("name") != "d/k.log" {
			t.Errorf("%s %s", r.Method, r.URL)
		}
		if c := r.URL.Query().Get("ifGenerationMatch"); (c == "0") != opts.IfAbsent || (c != "" && c != "0") {
			t.Errorf("condition %q", c)
		}
		if r.ContentLength < 3<<20 || len(r.TransferEncoding) > 0 {
			t.Errorf("Content-Length %d, Transfer-Encoding %q", r.ContentLength, r.TransferEncoding)
		}
		for _, h := range []string{"Authorization", "Accept-Encoding", "Content-Encoding"} {
			if v := r.Header.Get(h); v != "" {
				t.Errorf("%s: %q", h, v)
			}
		}
		crc := crc32.Checksum(make7(3<<20), crc32.MakeTable(crc32.Castagnoli))
		metadata := map[string]any{"tierfs-crc": fmt.Sprintf("%016x%08x", b.CRC64NVME, crc)}
		for k, v := range opts.Metadata {
			metadata[k] = v
		}
		if got, _ := sent["metadata"].(map[string]any); !maps.Equal(got, metadata) {
			t.Errorf("metadata %v, want %v", got, metadata)
		}
		class, _ := sent["storageClass"].(string)
		if sent["crc32c"] == "" || sent["crc32c"] == nil || class != opts.StorageClass || sent["contentType"] != "application/octet-stream" {
			t.Errorf("%v", sent)
		}
	}
}

func make7(n int) []byte { return []byte(strings.Repeat("\x07", n)) }

// Uploading and downloading 64 MiB allocates at most 4 MiB in total, including garbage.
func TestMemory(t *testing.T) {
	const size = 64 << 20
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		buf := make([]byte, 64<<10)
		if r.Method == http.MethodPost {
			io.CopyBuffer(struct{ io.Writer }{io.Discard}, r.Body, buf)
			fmt.Fprintf(w, `{"kind":"storage#object","name":"k","size":"%d"}`, size)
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
	s := objstore.Decorate(open(t, location.GCS{Bucket: "b", Endpoint: srv.URL}), objstore.Options{})
	storetest.Memory(t, s, size, 4<<20)
}

// Uploads and reads have separate pools, and an idle connection is reused only until the idle
// timeout.
func TestConnections(t *testing.T) {
	srv := gcstest.Start(t)
	proxytest.CheckPools(t, srv.Endpoint, func(p *proxytest.Proxy, idle time.Duration) objstore.Store {
		return open(t, location.GCS{Bucket: srv.Bucket(nil), Endpoint: p.URL, IdleTimeout: idle})
	})
}
