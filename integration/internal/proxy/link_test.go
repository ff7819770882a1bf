package proxy

import (
	"bytes"
	"crypto/rand"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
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

// TestLinkLimits checks that each limit slows down uploads and downloads.
func TestLinkLimits(t *testing.T) {
	const size, requests, limit = 1 << 20, 3, 10 << 20
	const each = time.Second * size / limit
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n, _ := io.Copy(io.Discard, r.Body)
		_, _ = w.Write(make([]byte, size-n))
	}))
	defer server.Close()
	for name, tc := range map[string]struct {
		set  func(*Link, int)
		sent int
		want time.Duration
	}{
		"each download": {(*Link).PerRequest, 0, each},
		"each upload":   {(*Link).PerRequest, size, each},
		"all downloads": {(*Link).Bandwidth, 0, requests * each},
		"all uploads":   {(*Link).Bandwidth, size, requests * each},
	} {
		t.Run(name, func(t *testing.T) {
			l, err := StartLink(server.URL)
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			tc.set(l, limit)
			client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
			began := time.Now()
			var transfers errgroup.Group
			for range requests {
				transfers.Go(func() error {
					r, err := client.Post(l.Endpoint, "", bytes.NewReader(make([]byte, tc.sent)))
					if err != nil {
						return err
					}
					defer r.Body.Close()
					_, err = io.Copy(io.Discard, r.Body)
					return err
				})
			}
			if err := transfers.Wait(); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(began); took < tc.want-2*catchUp {
				t.Errorf("the transfers took %v, want about %v", took, tc.want)
			}
		})
	}
}
