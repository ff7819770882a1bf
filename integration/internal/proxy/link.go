package proxy

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http/httptest"
	"net/url"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// Link forwards connections to an HTTP server, adds latency and limits the bandwidth. The kernel
// copies the responses, so a Link uses little CPU time. Its only other faults are those of
// [BadLuck]. It is safe for concurrent use, and a change of its settings also applies to open
// connections.
type Link struct {
	Endpoint string // http://127.0.0.1:port

	upstream   string // host:port
	listener   net.Listener
	latency    atomic.Int64 // nanoseconds that each request waits before it is passed on
	perRequest atomic.Int64 // bytes per second; 0 if there is no limit
	total      atomic.Int64 // the same for all requests together, in each direction
	up, down   pacer        // apply the total limit
	luck       atomic.Pointer[BadLuck]
	downloaded atomic.Int64
	ctx        context.Context
	cancel     context.CancelFunc // ends all connections
	conns      sync.WaitGroup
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
	l.conns.Go(func() { l.accept(l.listener) })
	return l, nil
}

// ListenTLS opens a second endpoint, with TLS, and writes its certificate to a file.
func (l *Link) ListenTLS(certificateFile string) (endpoint string, _ error) {
	donor := httptest.NewTLSServer(nil) // has a certificate for 127.0.0.1
	donor.Close()
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: donor.Certificate().Raw})
	if err := os.WriteFile(certificateFile, certificate, 0o644); err != nil {
		return "", fmt.Errorf("link: %w", err)
	}

	listener, err := tls.Listen("tcp4", "127.0.0.1:0", donor.TLS)
	if err != nil {
		return "", fmt.Errorf("link: %w", err)
	}
	context.AfterFunc(l.ctx, func() { _ = listener.Close() })
	l.conns.Go(func() { l.accept(listener) })
	return "https://" + listener.Addr().String(), nil
}

// Latency changes how long each request waits from now on.
func (l *Link) Latency(d time.Duration) { l.latency.Store(int64(d)) }

// PerRequest limits the body of each request and of each response, in bytes per second. 0 removes
// the limit.
func (l *Link) PerRequest(bytes int) { l.perRequest.Store(int64(bytes)) }

// Bandwidth limits all connections together, in bytes per second and direction. 0 removes the limit.
func (l *Link) Bandwidth(bytes int) { l.total.Store(int64(bytes)) }

// BadLuck applies luck to the requests from now on. nil makes the link perfect again.
func (l *Link) BadLuck(luck *BadLuck) { l.luck.Store(luck) }

// Downloaded returns the bytes that the server has sent so far. The count of an open connection lags
// by up to 256 KiB.
func (l *Link) Downloaded() int64 { return l.downloaded.Load() }

// Close closes all connections and waits for their goroutines.
func (l *Link) Close() error {
	l.cancel()
	err := l.listener.Close()
	l.conns.Wait()
	return err
}

func (l *Link) accept(listener net.Listener) {
	for {
		client, err := listener.Accept()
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
	var request pacer // a connection carries one request at a time
	var responses sync.WaitGroup
	responses.Go(func() {
		l.passResponses(client, server, &request)
		_ = client.Close()
	})
	l.passRequests(server, client, &request)
	_ = server.Close()
	responses.Wait()
}

// passResponses copies until an error occurs, which both sides see.
func (l *Link) passResponses(client io.Writer, server io.Reader, request *pacer) {
	for {
		n, err := io.CopyN(client, server, l.step())
		l.downloaded.Add(n)
		if err != nil {
			return
		}
		l.pace(n, request, &l.down)
	}
}

// These bound the number of bytes that a link passes on at a time.
const minStep, maxStep = 4 << 10, 256 << 10

// step returns the bytes that one request may transfer in about 5 ms.
func (l *Link) step() int64 {
	step := int64(maxStep)
	for _, limit := range []int64{l.perRequest.Load(), l.total.Load()} {
		if limit > 0 {
			step = min(step, limit/200)
		}
	}
	return max(step, minStep)
}

// pace waits until both limits allow the n bytes that a request has transferred.
func (l *Link) pace(n int64, request, direction *pacer) {
	l.sleep(max(request.charge(n, l.perRequest.Load()), direction.charge(n, l.total.Load())))
}

// method returns the HTTP method with which b begins, or "". A client writes a request's header
// first and at once, and waits for the response before it sends the next request.
func method(b []byte) string {
	for _, m := range []string{"GET", "HEAD", "PUT", "POST", "DELETE"} {
		if bytes.HasPrefix(b, []byte(m+" ")) {
			return m
		}
	}
	return ""
}

func (l *Link) passRequests(server io.Writer, client io.ReadWriter, request *pacer) {
	b := make([]byte, maxStep)
	for {
		n, err := client.Read(b[:l.step()])
		if err != nil {
			return
		}
		if err := l.pass(server, client, b[:n], request); err != nil {
			return
		}
		l.pace(int64(n), request, &l.up)
	}
}

// pass forwards a part of a request. The first part waits for the latency, and may meet a fault.
func (l *Link) pass(server, client io.Writer, part []byte, request *pacer) error {
	f := noFault
	luck := l.luck.Load()
	if m := method(part); m != "" {
		latency := time.Duration(l.latency.Load())
		if luck != nil {
			latency, f = luck.draw(latency, m == "GET")
		}
		l.sleep(latency)
		request.restart()
	}

	switch f {
	case throttled:
		return writeSlowDown(client)
	case stalled:
		return l.passInterrupted(client, part, request, func() error {
			l.sleep(luck.stallTime)
			return nil
		})
	case truncated:
		return l.passInterrupted(client, part, request, func() error { return errTruncated })
	}
	_, err := server.Write(part)
	return err
}

func (l *Link) sleep(d time.Duration) {
	if d <= 0 {
		return
	}
	select {
	case <-time.After(d):
	case <-l.ctx.Done():
	}
}
