package gcs_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/gcs/gcstest"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

var absent = objstore.PutOptions{IfAbsent: true}

func body(seed byte, n int) objstore.Body { return objstore.BytesBody(bytes.Repeat([]byte{seed}, n)) }

func wantErr(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func read(ctx context.Context, s objstore.Store, key string, off, n int64) ([]byte, error) {
	r, err := s.GetRange(ctx, key, off, n)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

// errorHandler answers with an error of the API.
func errorHandler(status int, reason, message string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { gcstest.Refuse(w, status, reason, message) }
}

// okHandler returns a handler that responds with status 200 and a body.
func okHandler(body string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, body)
	}
}

func reset(w http.ResponseWriter, _ *http.Request) { proxytest.Reset(w) }

// operations lists calls with their HTTP methods. They use the object "k", which has 1,000 bytes of
// value 7. Each starts on a new connection.
var operations = []struct {
	name, method string
	run          func(context.Context, objstore.Store) error
}{
	{"put", "POST", func(ctx context.Context, s objstore.Store) error {
		return storetest.ErrOf(s.Put(ctx, "k", body(7, 1000), objstore.PutOptions{}))
	}},
	{"get", "GET", func(ctx context.Context, s objstore.Store) error {
		got, err := read(ctx, s, "k", 10, 100)
		if err == nil && !bytes.Equal(got, bytes.Repeat([]byte{7}, 100)) {
			return errors.New("other bytes")
		}
		return err
	}},
	{"head", "GET", func(ctx context.Context, s objstore.Store) error {
		info, err := s.Head(ctx, "k")
		if err == nil && info.Size != 1000 {
			return errors.New("another size")
		}
		return err
	}},
	{"list", "GET", func(ctx context.Context, s objstore.Store) error {
		page, err := s.List(ctx, "", "", objstore.ListOptions{})
		if err == nil && (len(page.Objects) != 1 || page.Objects[0].Key != "k") {
			return errors.New("another listing")
		}
		return err
	}},
	{"delete", "DELETE", func(ctx context.Context, s objstore.Store) error { return s.Delete(ctx, "k") }},
}

// TestFaults tests the generic HTTP faults and the API's error responses.
func TestFaults(t *testing.T) {
	srv := gcstest.Start(t)
	bucket := srv.Bucket(nil)
	subject := proxytest.Subject{
		Server: srv.Endpoint, Put: "POST", Head: "GET",
		Says: func(status int, reason string) http.HandlerFunc {
			return errorHandler(status, reason, "said by the test")
		},
		Open: func(t testing.TB, origin string) objstore.Store {
			return open(t, location.GCS{Bucket: bucket, Endpoint: origin})
		},
	}
	reason := func(status int, reason string, want error, class string) proxytest.Row {
		return subject.Refusal(status, reason, want, class, "put get")
	}
	unpacked := proxytest.Row{Name: "transcoded", Do: proxytest.FromHandler(transcoded), Want: objstore.ErrUnsupported, Class: "unsupported", Ops: "get"}
	subject.CheckFaults(t, unpacked,
		reason(408, "uploadBrokenConnection", objstore.ErrTransient, "retry"),
		reason(429, "rateLimitExceeded", objstore.ErrThrottled, "retry"),
		reason(403, "userRateLimitExceeded", objstore.ErrThrottled, "retry"),
		reason(409, "conflict", objstore.ErrTransient, "retry"),
		reason(500, "internalError", objstore.ErrTransient, "retry"),
		reason(503, "backendError", objstore.ErrTransient, "retry"),
		reason(400, "invalid", nil, "fail"),
		reason(401, "authError", objstore.ErrAuth, "auth"),
		reason(403, "forbidden", objstore.ErrAuth, "auth"),
		reason(403, "retentionPolicyNotMet", objstore.ErrUnsupported, "unsupported"),
		reason(403, "objectUnderActiveHold", objstore.ErrUnsupported, "unsupported"),
		reason(412, "orgPolicyConstraintFailed", objstore.ErrConfig, "fail"),
	)
	subject.CheckConditionalPut(t, errorHandler(412, "conditionNotMet", "did not hold"))
}

// A success status alone does not make a response valid.
func TestUnexpectedResponses(t *testing.T) {
	srv := gcstest.Start(t)
	p := proxytest.Start(t, srv.Endpoint)
	for name, f := range map[string]struct {
		answer      http.HandlerFunc
		put, others error // others: head and list
	}{
		"nothing":        {okHandler(""), objstore.ErrTransient, objstore.ErrTransient},
		"html":           {okHandler("<html>welcome</html>"), objstore.ErrConfig, objstore.ErrConfig},
		"half":           {okHandler(`{"kind":"storage#object","na`), objstore.ErrTransient, objstore.ErrTransient},
		"error_document": {okHandler(`{"error":{"code":503,"message":"later"}}`), objstore.ErrTransient, objstore.ErrTransient},
		"another_shape":  {okHandler(`[]`), objstore.ErrConfig, objstore.ErrConfig},
		"truncated":      {proxytest.Respond(200, "", 100, []byte(`{"kind":`)), objstore.ErrTransient, objstore.ErrTransient},
		"another_key":    {okHandler(`{"kind":"storage#object","name":"other","size":"1000"}`), objstore.ErrTransient, objstore.ErrTransient},
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, location.GCS{Bucket: srv.Bucket(nil), Endpoint: p.URL})
			p.SetFault(proxytest.Always("POST", f.answer))
			wantErr(t, storetest.ErrOf(s.Put(t.Context(), "k", body(7, 1000), objstore.PutOptions{})), f.put)
			p.SetFault(proxytest.Always("GET", f.answer))
			_, err := s.Head(t.Context(), "k")
			wantErr(t, err, f.others)
			if name == "another_key" {
				return
			}
			_, err = s.List(t.Context(), "", "", objstore.ListOptions{})
			wantErr(t, err, f.others)
			_, err = read(t.Context(), s, "k", 0, 10)
			wantErr(t, err, objstore.ErrUnsupported)
		})
	}
	t.Run("another_size", func(t *testing.T) {
		s := open(t, location.GCS{Bucket: srv.Bucket(nil), Endpoint: p.URL})
		p.SetFault(proxytest.Once("POST", okHandler(`{"kind":"storage#object","name":"k","size":"999"}`)))
		wantErr(t, storetest.ErrOf(s.Put(t.Context(), "k", body(7, 1000), objstore.PutOptions{})), objstore.ErrTransient)
	})
	t.Run("too_early", func(t *testing.T) {
		s := open(t, location.GCS{Bucket: srv.Bucket(nil), Endpoint: p.URL})
		p.SetFault(proxytest.Once("POST", func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `{"kind":"storage#object","name":"k","size":"33554432"}`)
			http.NewResponseController(w).Flush()
			<-p.Closed
		}))
		wantErr(t, storetest.ErrOf(s.Put(t.Context(), "k", body(7, 32<<20), objstore.PutOptions{})), objstore.ErrTransient)
	})
}

// The error of each operation carries the delay that the server requests with Retry-After.
func TestRetryAfterHeader(t *testing.T) {
	srv := gcstest.Start(t)
	p := proxytest.Start(t, srv.Endpoint)
	s := open(t, location.GCS{Bucket: srv.Bucket(nil), Endpoint: p.URL})
	for _, op := range operations {
		p.SetFault(proxytest.Once(op.method, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Retry-After", "17")
			gcstest.Refuse(w, 503, "backendError", "later")
		}))
		if err := op.run(t.Context(), s); objstore.RetryAfter(err) != 17*time.Second {
			t.Errorf("%s: come back after %v: %v", op.name, objstore.RetryAfter(err), err)
		}
	}
}
