package proxy

import (
	"bytes"
	"crypto/rand"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

// TestLink checks that a link forwards requests and responses unchanged, and delays each request
// once.
func TestLink(t *testing.T) {
	body := make([]byte, 3<<20)
	rand.Read(body)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) }))
	defer server.Close()
	l, err := StartLink(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	client := &http.Client{Transport: new(http.Transport)}
	const latency = 100 * time.Millisecond
	l.Latency(latency)
	for range 2 { // the second one over the same connection
		began := time.Now()
		r, err := client.Post(l.Endpoint, "", bytes.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(r.Body)
		_ = r.Body.Close()
		if err != nil || !bytes.Equal(got, body) {
			t.Errorf("%d bytes came back of %d, %v", len(got), len(body), err)
		}
		if took := time.Since(began); took < latency {
			t.Errorf("it took %v", took)
		}
	}
	client.CloseIdleConnections()
	if err := l.Close(); err != nil {
		t.Error(err)
	}
}
