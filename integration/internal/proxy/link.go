package proxy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

// Link forwards connections to an HTTP server and adds latency. The kernel copies the responses, so
// a Link uses almost no CPU time and does not disturb measurements. Unlike [Proxy], it injects no
// other faults. It is safe for concurrent use.
type Link struct {
	Endpoint string // http://127.0.0.1:port

	upstream string // host:port
	listener net.Listener
	latency  atomic.Int64                 // nanoseconds that each request waits before it is passed on
	limiter  atomic.Pointer[rate.Limiter] // of the responses; nil if there is no limit
	model    atomic.Pointer[model]        // nil for a constant latency
	ctx      context.Context
	cancel   context.CancelFunc // ends all connections
	conns    sync.WaitGroup
}

// StartLink starts a link without latency to the server at a URL such as http://127.0.0.1:9000.
// Close it.
func StartLink(upstream string) (*Link, error) {
	u, err := url.Parse(upstream)
	if err != nil {
		return nil, fmt.Errorf("link: %w", err)
	}
	l := &Link{upstream: u.Host}
	l.listener, err = net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("link: %w", err)
	}
	l.Endpoint = "http://" + l.listener.Addr().String()
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.conns.Go(l.accept)
	return l, nil
}

// Latency changes how long each request waits from now on.
func (l *Link) Latency(d time.Duration) { l.latency.Store(int64(d)) }

// These are the sizes in bytes by which a link with a bandwidth limit passes responses on, and by
// which it may exceed the limit after a pause.
const (
	linkStep  = 256 << 10
	linkBurst = 1 << 20
)

// Bandwidth limits the responses on all connections that are opened from now on, together, in bytes
// per second.
func (l *Link) Bandwidth(bytes int) { l.limiter.Store(rate.NewLimiter(rate.Limit(bytes), linkBurst)) }

// Close closes all connections and waits for their goroutines.
func (l *Link) Close() error {
	l.cancel()
	err := l.listener.Close()
	l.conns.Wait()
	return err
}

func (l *Link) accept() {
	for {
		client, err := l.listener.Accept()
		if err != nil { // it was closed
			return
		}
		l.conns.Go(func() { l.serve(client) })
	}
}

func (l *Link) serve(client net.Conn) {
	defer client.Close()
	server, err := net.Dial("tcp4", l.upstream)
	if err != nil {
		return
	}
	defer server.Close()
	defer context.AfterFunc(l.ctx, func() { _ = errors.Join(client.Close(), server.Close()) })()
	var responses sync.WaitGroup
	responses.Go(func() {
		l.passResponses(client, server)
		_ = client.Close()
	})
	l.passRequests(server, client)
	_ = server.Close()
	responses.Wait()
}

// passResponses copies until an error occurs, which both sides see.
func (l *Link) passResponses(client io.Writer, server io.Reader) {
	limiter := l.limiter.Load()
	if m := l.model.Load(); m != nil {
		limiter = rate.NewLimiter(rate.Limit(m.PerConnection), 2*linkStep)
	}
	if limiter == nil {
		_, _ = io.Copy(client, server)
		return
	}
	for {
		if _, err := io.CopyN(client, server, linkStep); err != nil || limiter.WaitN(l.ctx, linkStep) != nil {
			return
		}
	}
}

// methods are the HTTP methods that tests and benchmarks use. A client writes a request's header
// first, and waits for the response before it sends the next request.
var methods = [][]byte{[]byte("GET "), []byte("HEAD "), []byte("PUT "), []byte("POST "), []byte("DELETE ")}

func (l *Link) passRequests(server io.Writer, client io.Reader) {
	b := make([]byte, 256<<10)
	for {
		n, err := client.Read(b)
		for _, m := range methods {
			if bytes.HasPrefix(b[:n], m) {
				l.wait()
			}
		}
		if n > 0 {
			if _, err := server.Write(b[:n]); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

func (l *Link) wait() {
	latency := time.Duration(l.latency.Load())
	if m := l.model.Load(); m != nil {
		latency = m.latency()
	}
	select {
	case <-time.After(latency):
	case <-l.ctx.Done():
	}
}
