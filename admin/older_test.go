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
