// Package proxytest provides a fault-injecting proxy between a backend and its server. A test can
// answer a request itself, reset the connection, drop the response, or forward the request.
// Everything listens on loopback.
package proxytest

import (
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// Fault intercepts a request before it reaches the server, and reports whether it has handled the
// request.
type Fault func(w http.ResponseWriter, r *http.Request) bool

// Proxy forwards requests to the server, unless the test's Fault handles them.
type Proxy struct {
	*httptest.Server
	// Closed receives the addresses of closed connections. It buffers 100 and drops the rest.
	Closed chan string

	forward http.Handler
	hung    atomic.Bool // set once a fault blocks, so that only the client can end the request

	mu       sync.Mutex // guards the fields below
	fault    Fault
	requests []string // method, a space, and the path and query
	conns    map[string]http.ConnState
}

// Start starts a proxy for the server at a URL such as http://127.0.0.1:9000, and stops it when t
// ends. Forwarded requests keep valid signatures.
func Start(t testing.TB, upstream string) *Proxy {
	u, err := url.Parse(upstream)
	if err != nil {
		t.Fatal(err)
	}
	pool := &http.Transport{DisableKeepAlives: true, DisableCompression: true}
	p := &Proxy{conns: map[string]http.ConnState{}, Closed: make(chan string, 100)}
	p.forward = &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(u)
			r.Out.Host = r.In.Host // the signature covers the host
		},
		Transport: pool, FlushInterval: -1,
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { Reset(w) },
	}
	p.Server = httptest.NewUnstartedServer(p)
	p.Config.ConnState = p.connState
	p.Server.Start()
	t.Cleanup(func() { p.CloseClientConnections(); p.Close() })
	return p
}

func (p *Proxy) connState(c net.Conn, state http.ConnState) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns[c.RemoteAddr().String()] = state
	if state != http.StateClosed {
		return
	}
	select {
	case p.Closed <- c.RemoteAddr().String():
	default:
	}
}

// Connections returns how many connections were ever made.
func (p *Proxy) Connections() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.conns)
}

// ServeHTTP passes the request to the fault, and forwards it if the fault does not handle it.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	p.requests = append(p.requests, r.Method+" "+r.URL.RequestURI())
	fault := p.fault
	p.mu.Unlock()
	if fault == nil || !fault(w, r) {
		p.forward.ServeHTTP(w, r)
	}
}

// SetFault replaces the fault and resets the request counts. With nil, all requests are forwarded.
func (p *Proxy) SetFault(f Fault) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.fault = f
	p.requests = nil
}

// Count returns how many requests with method there were since SetFault.
func (p *Proxy) Count(method string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := 0
	for _, r := range p.requests {
		if strings.HasPrefix(r, method+" ") {
			n++
		}
	}
	return n
}

// Once returns a fault that handles the first request with the given method with f.
func Once(method string, f http.HandlerFunc) Fault {
	var mu sync.Mutex
	done := false
	return func(w http.ResponseWriter, r *http.Request) bool {
		mu.Lock()
		defer mu.Unlock()
		if done || r.Method != method {
			return false
		}
		done = true
		f(w, r)
		return true
	}
}

// Always returns a fault that handles every request with the given method with f.
func Always(method string, f http.HandlerFunc) Fault {
	return func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == method {
			f(w, r)
		}
		return r.Method == method
	}
}

// Reset resets the connection without a response.
func Reset(w http.ResponseWriter) {
	c, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	if tcp, ok := c.(*net.TCPConn); ok {
		tcp.SetLinger(0)
	}
	c.Close()
}

// LoseResponse forwards the request, discards the response, and resets the connection.
func (p *Proxy) LoseResponse(w http.ResponseWriter, r *http.Request) {
	p.forward.ServeHTTP(httptest.NewRecorder(), r)
	Reset(w)
}
