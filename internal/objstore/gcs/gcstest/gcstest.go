// Package gcstest runs a small in-process server for the JSON API of Google Cloud Storage. It
// implements the subset that package gcs uses, with the messages of Google's documentation.
//
// The server keeps its buckets in memory, listens on a free loopback port, and enforces conditions,
// checksums and, optionally, tokens. It can be stopped and restarted on the same port with the same
// buckets.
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

// Server is a running or stopped server. Restart and Stop are not safe for concurrent use.
type Server struct {
	Endpoint string // http://127.0.0.1:port

	addr   string
	server *http.Server // nil while stopped
	done   chan error

	mu      sync.Mutex // guards the fields below
	buckets map[string]*bucket
	accept  func(authorization string) bool // nil accepts every request
	lenient bool
	slow    bool  // allows one change per name and second
	last    int64 // the last generation assigned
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
	s.server = &http.Server{Handler: s}
	s.done = make(chan error, 1)
	go func(server *http.Server, done chan error) { done <- server.Serve(l) }(s.server, s.done)
	return nil
}

// Stop closes the server and its connections, and waits for it. It does nothing if the server is
// already stopped.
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

// Bucket creates a bucket with an unused name and returns the name. settings are fields of the
// bucket's resource, such as versioning.
func (s *Server) Bucket(settings map[string]any) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	name := fmt.Sprintf("bucket-%d", len(s.buckets)+1)
	s.buckets[name] = &bucket{settings: maps.Clone(settings), objects: map[string]*object{}, changed: map[string]time.Time{}}
	return name
}

// Accept makes the server check the Authorization header of each request with ok.
func (s *Server) Accept(ok func(authorization string) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.accept = ok
}

// IgnoreChecksums makes the server accept bodies that do not match their checksums.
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

// Corrupt changes the stored bytes of an object, and updates the stored checksum to match.
func (s *Server) Corrupt(bucket, key string, change func([]byte) []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := *s.buckets[bucket].objects[key] // a download may still be using the old object
	o.set(change(bytes.Clone(o.data)))
	s.buckets[bucket].objects[key] = &o
}
