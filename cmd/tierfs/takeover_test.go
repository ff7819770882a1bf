//go:build ci

package main

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

// stalledStore delays the requests for segments until ended is closed. Each request calls reach.
type stalledStore struct {
	reach func()
	ended chan struct{}
}

// A command whose daemon is replaced or killed while it waits for the store continues with the next
// daemon.
func TestCommandsContinueAfterTakeover(t *testing.T) {
	var stall atomic.Pointer[stalledStore]
	bucket := s3test.StartMemory(t, s3test.Kind{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s := stall.Load(); s != nil && strings.Contains(r.URL.String(), "orders") {
			s.reach()
			select {
			case <-s.ended:
			case <-r.Context().Done():
				return
			}
		}
		bucket.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)

	w := newWorld(t, 4)
	file := filepath.Join(t.TempDir(), "tierfs.toml")
	replaceFile(t, file, []byte(s3Settings(server.URL)))
	w.mount("--config", file, "--store", "s3://"+s3test.Bucket+"/p")
	w.must("evict", "--all", w.backingDir)

	upgrade := func(int) { w.must("upgrade", w.backingDir) }
	kill := func(pid int) { must(t, unix.Kill(pid, unix.SIGKILL)) }
	interrupt := func(takeover func(pid int), want string, args ...string) {
		t.Helper()
		pid := w.status().PID
		reached := make(chan struct{})
		s := &stalledStore{reach: sync.OnceFunc(func() { close(reached) }), ended: make(chan struct{})}
		stall.Store(s)
		ended := make(chan result, 1)
		go func() { ended <- w.run(append(args, w.backingDir)...) }()
		select {
		case <-reached:
		case r := <-ended:
			t.Fatalf("%s has ended without the store: %+v", args, r)
		}

		takeover(pid)
		close(s.ended)

		r := <-ended
		if r.code != 0 || !strings.Contains(r.stdout, want) || !strings.Contains(r.stderr, "continues with the next daemon") {
			t.Errorf("%s: %+v", args, r)
		}
	}

	for _, takeover := range []func(int){upgrade, kill} {
		w.must("cache", "drop", w.backingDir)
		interrupt(takeover, "in 3 evicted segments", "cache", "warm")
		interrupt(takeover, "0 findings", "check", "--deep")
		w.must("cache", "drop", w.backingDir)
		interrupt(takeover, "rehydrated", "rehydrate")
		if n := w.status().Segments["remote"]; n != 0 {
			t.Errorf("%d segments are still remote", n)
		}
		interrupt(takeover, "evicted", "evict", "--all")
		if n := w.status().Segments["remote"]; n != 3 {
			t.Errorf("%d segments are remote", n)
		}
	}
	w.readBack()
	w.stop()
}
