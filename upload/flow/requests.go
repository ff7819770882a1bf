package flow

import (
	"io"
	"sync"
	"sync/atomic"
	"time"
)

// Count returns a reader for the body of a request, which adds the request's progress to sent. Each
// byte counts weight times, and not again in a retry.
func Count(body io.ReaderAt, sent *atomic.Int64, weight float64) io.ReaderAt {
	return &countedBody{body: body, sent: sent, weight: weight}
}

type countedBody struct {
	body   io.ReaderAt
	sent   *atomic.Int64
	weight float64

	mu      sync.Mutex // guards counted
	counted int64
}

func (c *countedBody) ReadAt(p []byte, off int64) (int, error) {
	n, err := c.body.ReadAt(p, off)
	c.mu.Lock()
	defer c.mu.Unlock()
	if end := int64(float64(off+int64(n)) * c.weight); end > c.counted {
		c.sent.Add(end - c.counted)
		c.counted = end
	}
	return n, err
}

const (
	// A request with fewer than minBytes says little about the rate, and one that is over within minTime
	// may be slow only because of the latency.
	minBytes = 1 << 20
	minTime  = 500 * time.Millisecond
	// saturatedSlowdown exceeds the usual spread of a store's requests, from 30 to 80 MiB/s.
	saturatedSlowdown = 3
)

// Requests tells a saturated link from a store's limit per request: only the link makes requests
// slower when there are more of them. It is safe for concurrent use.
type Requests struct {
	mu              sync.Mutex // guards the fields below
	fastest, latest float64    // bytes per second
	forgotten       time.Time  // of the last call of Forget
}

// Forget discards the rates of the recent requests, and of those in flight.
func (r *Requests) Forget() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.latest, r.forgotten = r.fastest, time.Now()
}

// Observe records a successful PUT.
func (r *Requests) Observe(bytes int64, took time.Duration) {
	if bytes < minBytes || took <= 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if took > time.Since(r.forgotten) {
		return
	}

	rate := float64(bytes) / took.Seconds()
	r.fastest = max(r.fastest, rate)
	if took >= minTime || rate > r.latest {
		r.latest = rate
	}
}

// Saturated reports whether requests are much slower than one has been before.
func (r *Requests) Saturated() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.latest*saturatedSlowdown < r.fastest
}
