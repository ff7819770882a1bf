package azure_test

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/azure"
	"github.com/tierfs/tierfs/internal/objstore/azure/azuretest"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func config(srv *azuretest.Server, container string) location.Azure {
	return location.Azure{Account: azuretest.Account, Container: container, Endpoint: srv.Endpoint, AccountKey: azuretest.AccountKey}
}

func open(t testing.TB, cfg location.Azure) *azure.Store {
	t.Helper()
	s, err := azure.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// through returns a store with its own container that reaches the server through p.
func through(t testing.TB, p *proxytest.Proxy, srv *azuretest.Server, change ...func(*location.Azure)) *azure.Store {
	cfg := config(srv, srv.Container(t))
	cfg.Endpoint = p.URL + "/" + azuretest.Account
	for _, f := range change {
		f(&cfg)
	}
	return open(t, cfg)
}

// errorHandler returns a handler that sends an Azure error, with the code in a header and in the body.
func errorHandler(status int, code string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if code != "" {
			w.Header().Set("x-ms-error-code", code)
		}
		w.Header().Set("x-ms-request-id", "7")
		w.Header().Set("Content-Type", "application/xml")
		w.WriteHeader(status)
		if r.Method != http.MethodHead {
			fmt.Fprintf(w, "\xef\xbb\xbf<?xml version=\"1.0\"?><Error><Code>%s</Code><Message>said by the test.\nRequestId:1\nTime:2</Message></Error>", code)
		}
	}
}

var absent = objstore.PutOptions{IfAbsent: true}

func body(seed byte, n int) objstore.Body { return objstore.BytesBody(bytes.Repeat([]byte{seed}, n)) }

func mustPut(t *testing.T, s objstore.Store, key string, b objstore.Body) {
	t.Helper()
	if _, err := s.Put(t.Context(), key, b, objstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
}

// wantErr checks the kind of an error, and that it is a line without secrets.
func wantErr(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) || (want == nil && got != nil) {
		t.Fatalf("got %v, want %v", got, want)
	}
	if got != nil {
		checkLine(t, got)
	}
}

// checkLine is storetest.Line with the secrets of these tests.
func checkLine(t *testing.T, err error, want ...string) {
	t.Helper()
	storetest.Line(t, err, []string{azuretest.AccountKey, wrongKey, "very-secret", "SharedKey", "Bearer", "sig="}, want...)
}

// wrongKey is a well-formed key of another account.
const wrongKey = "d3Jvbmctc2VjcmV0LXdyb25nLXNlY3JldC13cm9uZy1zZWNyZXQ="
