//go:build system

package s3_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// slowDown answers with the code of an outage; only its message asks for fewer requests.
func slowDown(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(http.StatusServiceUnavailable)
	fmt.Fprint(w, "<Error><Code>ServiceUnavailable</Code><Message>Slow Down</Message></Error>")
}

// Only a GET that returns NoSuchKey shows that a key is missing.
func TestHeadFaults(t *testing.T) {
	srv := s3test.Start(t)
	p := proxytest.Start(t, srv.Endpoint)
	s := through(t, p, srv)
	if _, err := s.Put(t.Context(), "k", body(1, 10), objstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Put(t.Context(), "empty", body(1, 0), objstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	head := func(status int) func(http.ResponseWriter, *http.Request) {
		return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }
	}
	for _, c := range []struct {
		name, key string
		status    int
		want      error
	}{
		{"404_but_there", "k", 404, objstore.ErrTransient},
		{"404_but_there_and_empty", "empty", 404, objstore.ErrTransient},
		{"404_confirmed", "missing", 404, objstore.ErrNotFound},
		{"403_and_missing", "missing", 403, objstore.ErrNotFound},
		{"403_but_there", "k", 403, objstore.ErrAuth},
		{"503_but_there", "k", 503, objstore.ErrThrottled},
		{"503_and_missing", "missing", 503, objstore.ErrNotFound},
		{"301", "k", 301, objstore.ErrConfig},
	} {
		t.Run(c.name, func(t *testing.T) {
			p.SetFault(proxytest.Once("HEAD", head(c.status)))
			_, err := s.Head(t.Context(), c.key)
			wantErr(t, err, c.want)
		})
	}
	for _, code := range []string{"NoSuchBucket", "AccessDenied", "InvalidAccessKeyId", "Unheard"} {
		t.Run("404_then_"+code, func(t *testing.T) {
			p.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
				if r.Method == http.MethodHead {
					w.WriteHeader(404)
				} else {
					errorHandler(404, code)(w, r)
				}
				return true
			})
			if _, err := s.Head(t.Context(), "k"); err == nil || errors.Is(err, objstore.ErrNotFound) {
				t.Fatalf("%v", err)
			}
		})
	}
}

// SlowDown is ErrThrottled, and carries the delay that the server requests with Retry-After.
func TestRetryAfterHeader(t *testing.T) {
	srv := s3test.Start(t)
	p := proxytest.Start(t, srv.Endpoint)
	s := through(t, p, srv)
	p.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		w.Header().Set("Retry-After", "17")
		errorHandler(503, "SlowDown")(w, r)
		return true
	})
	_, err := s.List(t.Context(), "", "", objstore.ListOptions{})
	if !errors.Is(err, objstore.ErrThrottled) || objstore.RetryAfter(err) != 17*time.Second {
		t.Fatalf("%v, come back after %v", err, objstore.RetryAfter(err))
	}
}

// Keys that the store should not have returned are dropped.
func TestListFaults(t *testing.T) {
	srv := s3test.Start(t)
	p := proxytest.Start(t, srv.Endpoint)
	s := through(t, p, srv)
	listing := func(keys ...string) func(http.ResponseWriter, *http.Request) {
		return func(w http.ResponseWriter, _ *http.Request) {
			var b strings.Builder
			for _, k := range keys {
				fmt.Fprintf(&b, "<Contents><Key>%s</Key><Size>1</Size></Contents>", k)
			}
			fmt.Fprintf(w, "<ListBucketResult><IsTruncated>false</IsTruncated>%s</ListBucketResult>", b.String())
		}
	}
	p.SetFault(proxytest.Always("GET", listing("a/1", "a/2", "a/3", "b/1")))
	page, err := s.List(t.Context(), "a/", "a/1", objstore.ListOptions{})
	if err != nil || len(page.Objects) != 2 || page.Objects[0].Key != "a/2" {
		t.Errorf("%+v, %v", page, err)
	}
	p.SetFault(proxytest.Always("GET", listing("a/2", "a/1")))
	_, err = s.List(t.Context(), "", "", objstore.ListOptions{})
	wantErr(t, err, objstore.ErrUnsupported)
	p.SetFault(proxytest.Always("GET", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>")
	}))
	_, err = s.List(t.Context(), "", "", objstore.ListOptions{})
	wantErr(t, err, objstore.ErrTransient)
}

// Calls fail while the server is down, and succeed after it restarts.
func TestOutage(t *testing.T) {
	srv := s3test.Start(t)
	s := open(t, config(srv, srv.Bucket(t)))
	storetest.Outage(t, s, srv.Stop, srv.Restart)
}
