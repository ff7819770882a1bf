package admin

import (
	"errors"
	"net"
	"net/http"
	"testing"
)

// TestOlderDaemon checks that new requests fail clearly, and that a dry run never reaches /evict.
func TestOlderDaemon(t *testing.T) {
	dir := tempDir(t)
	l, err := net.Listen("unix", SocketPath(dir, volume))
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /evict", func(http.ResponseWriter, *http.Request) { t.Error("the daemon evicts") })
	server := &http.Server{Handler: mux}
	go func() { _ = server.Serve(l) }()
	defer server.Close()
	c := NewClient(dir, volume)
	_, plan := c.PlanEviction(t.Context(), EvictRequest{All: true})
	_, drop := c.DropCache(t.Context(), CacheRequest{})
	_, warm := c.WarmCache(t.Context(), CacheRequest{}, nil)
	for _, err := range []error{plan, drop, warm} {
		if !errors.Is(err, errOlderDaemon) {
			t.Errorf("got %v", err)
		}
	}
}

// An older daemon would take several patterns for one that matches nothing, and report success.
func TestSeveralTopicsOnOlderDaemon(t *testing.T) {
	dir := tempDir(t)
	l, err := net.Listen("unix", SocketPath(dir, volume))
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	for _, path := range []string{"/evict", "/evict/dry-run", "/rehydrate", "/plant"} {
		mux.HandleFunc("POST "+path, func(w http.ResponseWriter, _ *http.Request) {
			writeJSON(w, Line{Evicted: new(EvictResult), Rehydrated: new(RehydrateResult), Planted: new(SeedResult)})
		})
	}
	server := &http.Server{Handler: mux}
	go func() { _ = server.Serve(l) }()
	defer server.Close()
	c := NewClient(dir, volume)
	for topic, want := range map[string]error{"a": nil, "a\x00b": errOlderDaemon} {
		_, evict := c.Evict(t.Context(), EvictRequest{Topic: topic}, nil)
		_, rehydrate := c.Rehydrate(t.Context(), RehydrateRequest{Topic: topic}, nil)
		_, seed := c.Seed(t.Context(), SeedRequest{Topic: topic}, nil)
		for _, err := range []error{evict, rehydrate, seed} {
			if !errors.Is(err, want) {
				t.Errorf("%q: got %v, want %v", topic, err, want)
			}
		}
	}
	if _, err := c.PlanEviction(t.Context(), EvictRequest{Topic: "a\x00b"}); !errors.Is(err, errOlderDaemon) {
		t.Errorf("a dry run: %v", err)
	}
}
