//go:build system

package s3_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/objstore/transport"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// Missing support for DeleteObjects is detected once and remembered.
func TestDeleteOneByOne(t *testing.T) {
	srv := s3test.Start(t)
	p := proxytest.Start(t, srv.Endpoint)
	s := through(t, p, srv)
	keys := []string{"a", "b", "missing", "c"}
	for _, k := range []string{"a", "b", "c", "d"} {
		if _, err := s.Put(t.Context(), k, body(1, 1), objstore.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	p.SetFault(proxytest.Always("POST", errorHandler(501, "NotImplemented")))
	for range 2 {
		if err := s.Delete(t.Context(), keys...); err != nil {
			t.Fatal(err)
		}
	}
	page, err := s.List(t.Context(), "", "", objstore.ListOptions{})
	if err != nil || len(page.Objects) != 1 || page.Objects[0].Key != "d" {
		t.Fatalf("%+v, %v", page, err)
	}
	if p.Count("POST") != 1 || p.Count("DELETE") != 8 {
		t.Errorf("%d POST, %d DELETE", p.Count("POST"), p.Count("DELETE"))
	}
}

// Single deletes run concurrently. A thousand sequential deletes would never finish within one
// attempt.
func TestDeleteOneByOneTogether(t *testing.T) {
	srv := s3test.Start(t)
	p := proxytest.Start(t, srv.Endpoint)
	s := through(t, p, srv)
	var inside atomic.Int64
	together := make(chan struct{})
	p.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPost {
			errorHandler(501, "NotImplemented")(w, r)
			return true
		}
		if inside.Add(1) == 4 {
			close(together)
		}
		select {
		case <-together:
			w.WriteHeader(http.StatusNoContent)
		case <-r.Context().Done():
		}
		return true
	})
	ctx, cancel := context.WithTimeout(t.Context(), wait.Timeout())
	defer cancel()
	if err := s.Delete(ctx, "a", "b", "c", "d", "e"); err != nil {
		t.Fatal(err)
	}
	p.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		errorHandler(403, "AccessDenied")(w, r)
		return true
	})
	if err := s.Delete(t.Context(), "a", "b", "c", "d", "e"); !errors.Is(err, objstore.ErrAuth) {
		t.Errorf("%v", err)
	}
}

// An object that was not deleted is an error.
func TestDeleteReports(t *testing.T) {
	srv := s3test.Start(t)
	p := proxytest.Start(t, srv.Endpoint)
	s := through(t, p, srv)
	for code, want := range map[string]error{
		"ServiceUnavailable": objstore.ErrTransient, "AccessDenied": objstore.ErrAuth, "InternalError": objstore.ErrTransient, "NoSuchKey": nil,
		"ObjectUnderRetention": transport.ErrRefused, "": objstore.ErrTransient,
	} {
		p.SetFault(proxytest.Always("POST", func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `<DeleteResult><Error><Key>a</Key><Code>%s</Code><Message>m</Message></Error></DeleteResult>`, code)
		}))
		err := s.Delete(t.Context(), "a", "b")
		if !errors.Is(err, want) || (err == nil) != (want == nil) {
			t.Errorf("%s: %v", code, err)
		}
	}
	const slower = "<DeleteResult><Error><Key>a</Key><Code>ServiceUnavailable</Code><Message>Please reduce your request rate.</Message></Error></DeleteResult>"
	for doc, want := range map[string]error{slower: objstore.ErrThrottled, "": objstore.ErrConfig, "<html></html>": objstore.ErrConfig, "<Error><Code>InternalError</Code></Error>": objstore.ErrTransient, "<DeleteResult/>": nil} {
		p.SetFault(proxytest.Always("POST", proxytest.Respond(200, "", len(doc), []byte(doc))))
		if err := s.Delete(t.Context(), "a", "b"); !errors.Is(err, want) || (err == nil) != (want == nil) {
			t.Errorf("%q: %v", doc, err)
		}
	}
}

// Keys that were deleted before a failure are not requested again.
func TestDeleteResumes(t *testing.T) {
	srv := s3test.Start(t)
	p := proxytest.Start(t, srv.Endpoint)
	s := objstore.Decorate(through(t, p, srv), objstore.Options{})
	var requests atomic.Int64
	p.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		if requests.Add(1) == 2 {
			errorHandler(503, "ServiceUnavailable")(w, r)
		} else {
			fmt.Fprint(w, "<DeleteResult/>")
		}
		return true
	})
	keys := make([]string, 3*objstore.PageSize)
	for i := range keys {
		keys[i] = fmt.Sprint("k", i)
	}
	if err := s.Delete(t.Context(), keys...); err != nil || requests.Load() != 4 {
		t.Errorf("%v after %d requests, want one for each thousand and one that failed", err, requests.Load())
	}
}
