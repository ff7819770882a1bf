// Package gcstest runs a small server of the JSON API of Google Cloud Storage inside
// a test's process: as much of it as package gcs uses, in the words of the
// documentation.
//
// It keeps its buckets in memory, listens on a free port of the loopback device, and
// enforces conditions, checksums and, if a test wants it, tokens. It can be stopped
// and started again on the same port with the same buckets.
package gcstest

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"
)

// Server is a running (or stopped) server. Restart and Stop are not for several
// goroutines at once.
type Server struct {
	Endpoint string // http://127.0.0.1:port

	addr   string
	server *http.Server // nil while stopped
	done   chan error

	mu      sync.Mutex // guards what follows
	buckets map[string]*bucket
	accept  func(authorization string) bool // nil: everybody
	lenient bool
	slow    bool  // one change of a name each second
	last    int64 // generation
}

// Start starts a server and stops it when t ends.
func Start(t testing.TB) *Server {
	t.Helper()
	s := &Server{addr: "127.0.0.1:0", buckets: map[string]*bucket{}}
	if err := s.Restart(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Stop(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// Restart starts a stopped server again on its port.
func (s *Server) Restart() error {
	if s.server != nil {
		return errors.New("the GCS server is running")
	}
	l, err := net.Listen("tcp", s.addr)
	if err != nil {
		return err
	}
	s.addr = l.Addr().String()
	s.Endpoint = "http://" + s.addr
	s.server, s.done = &http.Server{Handler: s}, make(chan error, 1)
	go func(server *http.Server, done chan error) { done <- server.Serve(l) }(s.server, s.done)
	return nil
}

// Stop ends the server and the connections to it, and waits for it. To stop a
// stopped server does nothing.
func (s *Server) Stop() error {
	if s.server == nil {
		return nil
	}
	err := s.server.Close()
	s.server = nil
	if served := <-s.done; !errors.Is(served, http.ErrServerClosed) {
		err = errors.Join(err, served)
	}
	return err
}

// Bucket makes a bucket with an unused name and returns it. settings are fields of
// the bucket's resource, such as versioning.
func (s *Server) Bucket(settings map[string]any) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	name := fmt.Sprintf("bucket-%d", len(s.buckets)+1)
	s.buckets[name] = &bucket{settings: maps.Clone(settings), objects: map[string]*object{}, changed: map[string]time.Time{}}
	return name
}

// Accept makes the server ask ok about the header Authorization of each request.
func (s *Server) Accept(ok func(authorization string) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.accept = ok
}

// IgnoreChecksums makes the server take bodies that do not match theirs.
func (s *Server) IgnoreChecksums() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lenient = true
}

// LimitChanges makes the server refuse a change of a name that was changed within the last second,
// as Google does.
func (s *Server) LimitChanges() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.slow = true
}

// Corrupt changes the stored bytes of an object, and the checksum that the store has
// of them.
func (s *Server) Corrupt(bucket, key string, change func([]byte) []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := *s.buckets[bucket].objects[key] // the old one may be on its way to somebody
	o.set(change(bytes.Clone(o.data)))
	s.buckets[bucket].objects[key] = &o
}
