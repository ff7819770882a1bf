// Package proxy is a fault-injecting proxy between tierfs and an S3 server. It can refuse
// connections, hang, throttle, add latency, truncate bodies, drop responses and return the wrong
// range.
//
// The mode can be changed at run time. The proxy keeps its port while it refuses connections,
// forwards requests without invalidating their signatures, and records the outcome of every
// request. Close leaves no goroutine or connection behind.
package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

// Mode determines how the proxy handles requests.
type Mode int

const (
	// Pass forwards.
	Pass Mode = iota
	// Refuse refuses new connections and closes existing ones.
	Refuse
	// Hang reads whole requests and never responds to them, even after the mode changes.
	Hang
	// SlowDown responds with 503 SlowDown.
	SlowDown
	// Slow forwards with added latency. All bodies, in both directions, share one bandwidth limit.
	Slow
	// Truncate closes the connection in the middle of the request body, or of the response body if the
	// request has none. Short bodies pass intact, so a client that resumes its transfer eventually
	// gets everything.
	Truncate
	// LostResponse forwards the request and closes the connection instead of responding.
	LostResponse
	// OtherRange forwards the request and shifts the range that the response claims to contain by
	// one byte.
	OtherRange
	// ShortResponse forwards the request and returns the first half of the requested bytes as a
	// complete response. Short bodies pass intact.
	ShortResponse
	// ReadOnly forwards GET and HEAD, and responds to other requests with 403 AccessDenied.
	ReadOnly
)

var names = map[Mode]string{
	Pass: "pass", Refuse: "refuse", Hang: "hang", SlowDown: "503", Slow: "slow", Truncate: "truncate", LostResponse: "lost response",
	OtherRange: "other range", ShortResponse: "short response", ReadOnly: "read-only",
}

// String is a short name.
func (m Mode) String() string { return names[m] }

// Sizes and times.
const (
	latency   = 200 * time.Millisecond // initial value
	bandwidth = 256 << 10              // initial value, in bytes per second
	piece     = 16 << 10               // bytes forwarded at a time
	short     = 4 << 10                // bodies up to this size are not truncated
)

// Request is a finished request. Refused connections are not recorded.
type Request struct {
	Method, Path string
	Mode         Mode // the mode when the request arrived
	Status       int  // 0 if the response was missing or incomplete
}

// Proxy forwards requests to one server. Its methods, except for Close, may be called concurrently.
type Proxy struct {
	Endpoint string // http://127.0.0.1:port; never changes

	port    *port
	forward *httputil.ReverseProxy
	pool    *http.Transport
	limiter *rate.Limiter
	ctx     context.Context // ends with the proxy
	cancel  context.CancelFunc
	conns   sync.WaitGroup
	hanging atomic.Int64 // requests

	mu      sync.Mutex // guards what follows
	mode    Mode
	hangs   func(*http.Request) bool // see HangIf
	latency time.Duration
	pace    time.Duration
	changed chan struct{} // closed when latency or pace changes
	server  *server       // nil while connections are refused
	done    []Request
	now     *era
	old     []*era // eras that may still have requests in flight
}

// Start starts a proxy in mode Pass for the server at a URL such as http://127.0.0.1:9000. The
// caller must close it.
func Start(upstream string) (*Proxy, error) {
	u, err := url.Parse(upstream)
	if err != nil {
		return nil, fmt.Errorf("proxy: %w", err)
	}
	reserved, err := reserve()
	if err != nil {
		return nil, fmt.Errorf("proxy: %w", err)
	}
	p := &Proxy{
		Endpoint: "http://" + reserved.addr,
		port:     reserved,
		pool:     &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 64},
		limiter:  rate.NewLimiter(bandwidth, piece),
		now:      &era{idle: make(chan struct{})},
		latency:  latency,
		changed:  make(chan struct{}),
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.forward = &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(u)
			r.Out.Host = r.In.Host // the signature covers the host
		},
		Transport: p.pool, FlushInterval: -1,
		ModifyResponse: func(r *http.Response) error { return p.modifyResponse(r) },
		ErrorLog:       log.New(io.Discard, "", 0), // broken connections are expected
		ErrorHandler:   func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	}
	if err := p.Set(context.Background(), Pass); err != nil {
		return nil, errors.Join(err, p.Close())
	}
	return p, nil
}

// era is the time between two changes of the mode. Its fields are guarded by the proxy's mu.
type era struct {
	busy int           // the era's requests in flight, except those that hang
	over bool          // set when the mode has changed
	idle chan struct{} // closed when the era is over and has no request in flight
}

// left is called when a request has ended or the era is over.
func (e *era) left() {
	if e.done() {
		close(e.idle)
	}
}

// Bandwidth sets the limit of mode Slow, in bytes per second. The default is 256 KiB, and 0 means
// unlimited.
func (p *Proxy) Bandwidth(bytes int) {
	limit := rate.Limit(bytes)
	if bytes == 0 {
		limit = rate.Inf
	}
	p.limiter.SetLimit(limit)
}

// Latency sets how long each request is delayed in mode Slow. The default is 200 ms. The change
// also applies to requests that are already waiting.
func (p *Proxy) Latency(d time.Duration) { p.change(&p.latency, d) }

// Pace changes how long each connection waits in mode Slow for every 16 KiB of a body: not at all at
// first. It applies to running transfers too, so a long time makes them hang until the next change.
func (p *Proxy) Pace(d time.Duration) { p.change(&p.pace, d) }

func (p *Proxy) change(delay *time.Duration, d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	*delay = d
	close(p.changed)
	p.changed = make(chan struct{})
}

// wait reports whether a request has waited for a part of a delay, which is guarded by p.mu and may
// change meanwhile. It returns false if the request or the proxy has ended.
func (p *Proxy) wait(ctx context.Context, delay *time.Duration, part float64) bool {
	for began := time.Now(); ; {
		p.mu.Lock()
		left := time.Duration(float64(*delay)*part) - time.Since(began)
		changed := p.changed
		p.mu.Unlock()
		t := time.NewTimer(left)
		select {
		case <-t.C:
			return true
		case <-changed:
			t.Stop()
		case <-ctx.Done():
			return false
		case <-p.ctx.Done():
			return false
		}
	}
}

// done reports whether all of the era is over.
func (e *era) done() bool { return e.over && e.busy == 0 }

// Set changes the mode and waits until all earlier requests have finished, except those that hang.
// Afterwards, the server receives no more of those requests.
func (p *Proxy) Set(ctx context.Context, m Mode) error {
	p.mu.Lock()
	last := p.server
	p.mode = m
	if m == Refuse {
		p.server = nil
	}
	p.now.over = true
	p.now.left()
	p.old = append(slices.DeleteFunc(p.old, (*era).done), p.now)
	p.now = &era{idle: make(chan struct{})}
	old := slices.Clone(p.old)
	p.mu.Unlock()
	if m == Refuse {
		last.close() // and the requests end with their connections
	} else if err := p.listen(); err != nil {
		return err
	}
	for _, e := range old {
		select {
		case <-e.idle:
		case <-ctx.Done():
			return fmt.Errorf("requests are still in flight: %w", context.Cause(ctx))
		}
	}
	return nil
}

func (p *Proxy) listen() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.server != nil {
		return nil
	}
	s, err := serve(p.port, p, &p.conns)
	p.server = s
	return err
}

// Close closes all connections and waits for their goroutines.
func (p *Proxy) Close() error {
	p.cancel()
	p.mu.Lock()
	s := p.server
	p.server = nil
	p.mu.Unlock()
	s.close()
	p.conns.Wait()
	p.pool.CloseIdleConnections()
	return p.port.close()
}

// Requests returns the finished requests, in order of completion.
func (p *Proxy) Requests() []Request {
	p.mu.Lock()
	defer p.mu.Unlock()
	return append([]Request(nil), p.done...)
}

// Count returns the number of finished requests with the given method and status. An empty method
// matches all methods.
func (p *Proxy) Count(method string, status int) int {
	n := 0
	for _, r := range p.Requests() {
		if (method == "" || r.Method == method) && r.Status == status {
			n++
		}
	}
	return n
}

type modeKey struct{}

// ServeHTTP implements http.Handler.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	m := p.mode
	if p.hangs != nil && p.hangs(r) {
		m = Hang
	}
	now := p.now
	if m != Hang {
		now.busy++
	}
	p.mu.Unlock()
	seen := &recorder{ResponseWriter: w}
	defer func() { p.ended(Request{r.Method, r.URL.Path, m, seen.status}, now) }()
	defer func() { // http.ErrAbortHandler means that the response is incomplete.
		if failure := recover(); failure != nil {
			seen.status = 0
			panic(failure)
		}
	}()
	p.handle(seen, r.WithContext(context.WithValue(r.Context(), modeKey{}, m)), m)
}

// HangIf applies the mode Hang to the further requests that match selects. nil selects none. The
// proxy calls match for one request at a time.
func (p *Proxy) HangIf(match func(*http.Request) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hangs = match
}

func (p *Proxy) ended(r Request, of *era) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.done = append(p.done, r)
	if r.Mode != Hang {
		of.busy--
		of.left()
	}
}

func (p *Proxy) handle(w *recorder, r *http.Request, m Mode) {
	switch m {
	case Hang:
		p.hanging.Add(1)
		defer p.hanging.Add(-1)
		_, _ = io.Copy(io.Discard, r.Body) // errors do not matter, because no response follows
		select {
		case <-r.Context().Done():
		case <-p.ctx.Done():
		}
		panic(http.ErrAbortHandler)
	case SlowDown:
		w.Header().Set("Content-Type", "application/xml")
		w.WriteHeader(http.StatusServiceUnavailable)
		// This fails only if the client is gone.
		_, _ = io.WriteString(w, slowDownBody)
	case ReadOnly:
		if r.Method == http.MethodGet || r.Method == http.MethodHead {
			p.forward.ServeHTTP(w, r)
		} else {
			http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
		}
	case Slow:
		if !p.wait(r.Context(), &p.latency, 1) {
			panic(http.ErrAbortHandler)
		}
		r.Body = &slowBody{r.Body, r.Context(), p}
		p.forward.ServeHTTP(w, r)
	case Truncate:
		if r.ContentLength > short {
			_, _ = io.CopyN(io.Discard, r.Body, r.ContentLength/2)
			panic(http.ErrAbortHandler)
		}
		p.forward.ServeHTTP(w, r)
	case LostResponse:
		p.forward.ServeHTTP(httptest.NewRecorder(), r)
		panic(http.ErrAbortHandler)
	default:
		p.forward.ServeHTTP(w, r)
	}
}

// modifyResponse modifies the response body of a forwarded request.
func (p *Proxy) modifyResponse(r *http.Response) error {
	switch r.Request.Context().Value(modeKey{}) {
	case Slow:
		r.Body = &slowBody{r.Body, r.Request.Context(), p}
	case Truncate:
		if r.ContentLength > short {
			r.Body = &truncatedBody{r.Body, r.ContentLength / 2}
		}
	case OtherRange:
		shiftRange(r.Header)
	case ShortResponse:
		if r.ContentLength > short {
			r.ContentLength /= 2
			r.Header.Set("Content-Length", strconv.FormatInt(r.ContentLength, 10))
			r.Body = &shortBody{io.LimitReader(r.Body, r.ContentLength), r.Body}
		}
	}
	return nil
}

// sleep waits for d. It returns false if the request or the proxy ends first.
func (p *Proxy) sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
	case <-p.ctx.Done():
	}
	return false
}
