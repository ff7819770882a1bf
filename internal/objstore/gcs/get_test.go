package gcs_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/gcs/gcstest"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// transcoded responds as the store does for an object with decompressive transcoding.
func transcoded(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("X-Goog-Stored-Content-Encoding", "gzip")
	w.Header().Set("X-Goog-Stored-Content-Length", "200")
	fmt.Fprint(w, "all that was in it")
}

// The store may answer a range request for an empty object with the whole object.
func TestEmptyObject(t *testing.T) {
	srv := gcstest.Start(t)
	p := proxytest.Start(t, srv.Endpoint)
	s := open(t, location.GCS{Bucket: srv.Bucket(nil), Endpoint: p.URL})
	p.SetFault(proxytest.Once("GET", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Goog-Stored-Content-Length", "0")
		w.Header().Set("Content-Length", "0")
	}))
	_, err := read(t.Context(), s, "k", 0, 1)
	wantErr(t, err, objstore.ErrRange)
}

// TestMissing checks when a "not found" response is trusted.
func TestMissing(t *testing.T) {
	srv := gcstest.Start(t)
	p := proxytest.Start(t, srv.Endpoint)
	bucket := srv.Bucket(nil)
	s := open(t, location.GCS{Bucket: bucket, Endpoint: p.URL})
	if _, err := s.Put(t.Context(), "k", body(1, 10), objstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	bare, plain := errorHandler(404, "notFound", "Not Found"), proxytest.Respond(404, "", 9, []byte("not found"))
	listing := func(first, listed http.HandlerFunc) proxytest.Fault {
		return func(w http.ResponseWriter, r *http.Request) bool {
			f := listed
			if r.Method == http.MethodDelete || r.URL.Query().Get("maxResults") == "" {
				f = first
			}
			if f != nil {
				f(w, r)
			}
			return f != nil
		}
	}
	for _, c := range []struct {
		name, key     string
		first, listed http.HandlerFunc // nil to use the server's response
		want          error
	}{
		{"named", "missing", nil, errorHandler(500, "internalError", "no listing was needed"), objstore.ErrNotFound},
		{"bare_confirmed", "missing", bare, nil, objstore.ErrNotFound},
		{"plain_confirmed", "missing", plain, nil, objstore.ErrNotFound},
		{"bare_but_there", "k", bare, nil, objstore.ErrTransient},
		{"plain_but_there", "k", plain, nil, objstore.ErrTransient},
		{"another_key_is_missing", "k", errorHandler(404, "notFound", "No such object: "+bucket+"/other"), nil, objstore.ErrTransient},
		{"no_bucket", "k", bare, errorHandler(404, "notFound", "The specified bucket does not exist."), objstore.ErrConfig},
		{"no_list_permission", "k", bare, errorHandler(403, "forbidden", "may not"), objstore.ErrAuth},
		{"no_api", "k", plain, plain, objstore.ErrTransient},
		{"listing_fails", "k", bare, errorHandler(503, "backendError", "later"), objstore.ErrTransient},
		{"listing_is_none", "k", bare, okHandler(`{"error":{"code":503}}`), objstore.ErrTransient},
	} {
		t.Run(c.name, func(t *testing.T) {
			p.SetFault(listing(c.first, c.listed))
			_, err := s.Head(t.Context(), c.key)
			wantErr(t, err, c.want)
			_, err = read(t.Context(), s, c.key, 0, 1)
			wantErr(t, err, c.want)
			if c.want == objstore.ErrNotFound {
				c.want = nil // it is deleted
			}
			if err := s.Delete(t.Context(), c.key); !errors.Is(err, c.want) {
				t.Errorf("delete: %v", err)
			}
		})
	}
}

// TestCorrupt covers objects whose stored checksum differs from the one that they were uploaded
// with.
func TestCorrupt(t *testing.T) {
	srv := gcstest.Start(t)
	bucket := srv.Bucket(nil)
	s := open(t, location.GCS{Bucket: bucket, Endpoint: srv.Endpoint})
	b := body(1, 1000)
	if _, err := s.Put(t.Context(), "k", b, absent); err != nil {
		t.Fatal(err)
	}
	srv.Corrupt(bucket, "k", func(data []byte) []byte { data[500] ^= 1; return data })
	_, err := s.Head(t.Context(), "k")
	wantErr(t, err, objstore.ErrChecksum)
	wantErr(t, objstore.Verify(t.Context(), s, "k", b, objstore.Features{EnforcesChecksum: true}, false), objstore.ErrChecksum)
	wantErr(t, storetest.ErrOf(s.Put(t.Context(), "k", b, absent)), objstore.ErrChecksum)
}

// Keys that the store should not have returned are dropped.
func TestListFaults(t *testing.T) {
	srv := gcstest.Start(t)
	p := proxytest.Start(t, srv.Endpoint)
	s := open(t, location.GCS{Bucket: srv.Bucket(nil), Endpoint: p.URL})
	listing := func(more string, keys ...string) http.HandlerFunc {
		items := ""
		for _, k := range keys {
			items += fmt.Sprintf(`,{"name":%q,"size":"1"}`, k)
		}
		return okHandler(fmt.Sprintf(`{"kind":"storage#objects","nextPageToken":%q,"items":[%s]}`, more, items[min(1, len(items)):]))
	}
	p.SetFault(proxytest.Always("GET", listing("", "a/1", "a/2", "a/3", "b/1")))
	page, err := s.List(t.Context(), "a/", "a/1", objstore.ListOptions{})
	if err != nil || len(page.Objects) != 2 || page.Objects[0].Key != "a/2" || page.More {
		t.Errorf("%+v, %v", page, err)
	}
	p.SetFault(proxytest.Always("GET", listing("", "a/2", "a/1")))
	_, err = s.List(t.Context(), "", "", objstore.ListOptions{})
	wantErr(t, err, objstore.ErrUnsupported)
	p.SetFault(proxytest.Once("GET", listing("on", "a/1"))) // a page that contains only the start key
	page, err = s.List(t.Context(), "a/", "a/1", objstore.ListOptions{})
	if err != nil || len(page.Objects) != 0 || page.More || p.Count("GET") != 2 {
		t.Errorf("%+v, %v after %d requests", page, err, p.Count("GET"))
	}
}

// A thousand deletes run concurrently, not sequentially.
func TestDeleteTogether(t *testing.T) {
	srv := gcstest.Start(t)
	p := proxytest.Start(t, srv.Endpoint)
	s := open(t, location.GCS{Bucket: srv.Bucket(nil), Endpoint: p.URL})
	inside, together := make(chan struct{}, 4), make(chan struct{})
	p.SetFault(func(w http.ResponseWriter, _ *http.Request) bool {
		inside <- struct{}{}
		<-together
		w.WriteHeader(http.StatusNoContent)
		return true
	})
	done := make(chan error, 1)
	go func() { done <- s.Delete(t.Context(), "a", "b", "c", "d") }()
	for range 4 {
		select {
		case <-inside:
		case <-time.After(wait.Timeout()):
			t.Error("not all requests are in flight")
		}
	}
	close(together)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

// Only the keys whose deletes were throttled are retried.
func TestDeleteRefused(t *testing.T) {
	srv := gcstest.Start(t)
	p := proxytest.Start(t, srv.Endpoint)
	bare := open(t, location.GCS{Bucket: srv.Bucket(nil), Endpoint: p.URL})
	s := objstore.Decorate(bare, objstore.Options{Retry: objstore.RetryOptions{Throttle: time.Millisecond}})
	var keys []string
	for i := range 40 {
		keys = append(keys, fmt.Sprintf("%02d", i))
	}
	var refused atomic.Bool
	p.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		if strings.HasSuffix(r.URL.Path, "/30") && refused.CompareAndSwap(false, true) {
			gcstest.Refuse(w, http.StatusTooManyRequests, "rateLimitExceeded", "said by the test")
		} else {
			w.WriteHeader(http.StatusNoContent)
		}
		return true
	})
	if err := s.Delete(t.Context(), keys...); err != nil || p.Count("DELETE") != 41 {
		t.Errorf("%v after %d requests for 40 keys", err, p.Count("DELETE"))
	}
}
