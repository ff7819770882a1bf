//go:build system

package iggy

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

// store is an S3 store that can be unresponsive, slow or broken.
type store struct {
	server  *httptest.Server
	memory  *s3test.Memory
	share   string       // the setting store.share of its volumes
	reads   atomic.Int64 // GETs of segments and of their indexes
	sent    atomic.Int64 // the bytes of segments in the responses
	delay   atomic.Int64 // of each request, in nanoseconds
	refuses atomic.Bool  // connections end without an answer

	mu      sync.Mutex
	resumed chan struct{}            // closed when the store responds again; nil while it responds
	blocks  func(*http.Request) bool // selects the requests that wait; nil selects all
}

func startStore(t *testing.T) *store {
	t.Helper()
	s := &store{memory: s3test.StartMemory(t, s3test.Kind{}), share: "off"}
	s.server = httptest.NewServer(s)
	t.Cleanup(func() {
		s.server.CloseClientConnections()
		s.server.Close()
	})
	return s
}

func (s *store) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, bucket.SidecarSuffix) {
		s.reads.Add(1)
	}
	if r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, ".log") {
		s.reads.Add(1)
		w = countingWriter{w, &s.sent}
	}
	if s.refuses.Load() {
		panic(http.ErrAbortHandler)
	}
	s.mu.Lock()
	back := s.resumed
	if s.blocks != nil && !s.blocks(r) {
		back = nil
	}
	s.mu.Unlock()
	if back != nil {
		select {
		case <-back:
		case <-r.Context().Done():
			return
		}
	}
	time.Sleep(time.Duration(s.delay.Load()))
	s.memory.ServeHTTP(w, r)
}

type countingWriter struct {
	http.ResponseWriter
	bytes *atomic.Int64
}

func (w countingWriter) Write(p []byte) (int, error) {
	w.bytes.Add(int64(len(p)))
	return w.ResponseWriter.Write(p)
}

// blockAll blocks all requests until back is called.
func (s *store) blockAll() (back func()) { return s.block(nil) }

// block lets requests wait until back is called.
func (s *store) block(which func(*http.Request) bool) (back func()) {
	gone := make(chan struct{})
	s.mu.Lock()
	s.resumed, s.blocks = gone, which
	s.mu.Unlock()
	return sync.OnceFunc(func() {
		s.mu.Lock()
		s.resumed, s.blocks = nil, nil
		s.mu.Unlock()
		close(gone)
	})
}

// blockUpload lets PUTs of segments to a part of the store wait until back is called. The first one
// closes begun.
func (s *store) blockUpload(part string) (begun <-chan struct{}, back func()) {
	came := make(chan struct{})
	announce := sync.OnceFunc(func() { close(came) })
	return came, s.block(func(r *http.Request) bool {
		if r.Method != http.MethodPut || !strings.HasSuffix(r.URL.Path, ".log") || !strings.Contains(r.URL.Path, part) {
			return false
		}
		announce()
		return true
	})
}

// logs returns the keys of the segments that the store has.
func (s *store) logs() []string {
	return slices.DeleteFunc(s.memory.Keys(), func(key string) bool { return !strings.HasSuffix(key, ".log") })
}

// take removes an object directly from the store. put restores it.
func (m *mounted) take(key string) (put func()) {
	m.t.Helper()
	url := m.store.memory.URL + "/" + s3test.Bucket + "/" + key
	do := func(method, body string, header http.Header) (string, http.Header) {
		m.t.Helper()
		request, err := http.NewRequestWithContext(m.ctx, method, url, strings.NewReader(body))
		m.must(err)
		for name, values := range header {
			if strings.HasPrefix(name, "X-Amz-Meta-") {
				request.Header[name] = values
			}
		}
		response, err := http.DefaultClient.Do(request)
		m.must(err)
		defer response.Body.Close()
		content, err := io.ReadAll(response.Body)
		m.must(err)
		if response.StatusCode >= 300 {
			m.t.Fatalf("%s %s: %s", method, key, response.Status)
		}
		return string(content), response.Header
	}
	content, about := do(http.MethodGet, "", nil)
	do(http.MethodDelete, "", nil)
	return func() { do(http.MethodPut, content, about) }
}

// segments is what `tierfs ls` says of a topic.
func (m *mounted) segments(topic int) (list []listed) {
	m.t.Helper()
	m.must(json.Unmarshal([]byte(m.tierfs("ls", "--json", m.partition(topic))), &list))
	return list
}

// listed is a segment as `tierfs ls --json` has it.
type listed struct {
	Size   int64  `json:"size"`
	State  string `json:"state"`
	Object string `json:"object"`
}
