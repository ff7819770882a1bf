package proxytest

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
)

// Respond returns a handler that responds to a GET. If send is shorter than length, the handler
// resets the connection after sending it.
func Respond(status int, contentRange string, length int, send []byte) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if contentRange != "" {
			w.Header().Set("Content-Range", contentRange)
		}
		w.Header().Set("Content-Length", fmt.Sprint(length))
		w.WriteHeader(status)
		w.Write(send)
		if len(send) < length {
			http.NewResponseController(w).Flush()
			Reset(w)
		}
	}
}

// EndsEarly returns a handler for a GET of 1,000 bytes at offset 10 of a 100,000-byte object. The
// handler sends fewer bytes and closes the connection cleanly. head contains additional header
// lines.
func EndsEarly(head string, send []byte) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		c, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		fmt.Fprintf(c, "HTTP/1.1 206 Partial Content\r\nContent-Range: bytes 10-1009/100000\r\n%s\r\n", head)
		c.Write(send)
		c.Close()
	}
}

// ClosedPort returns an address on which nothing listens.
func ClosedPort(t testing.TB) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}

// SilentPort returns an address that accepts connections and never responds.
func SilentPort(t testing.TB) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(ctx, func() { c.Close() })
		}
	}()
	t.Cleanup(func() { cancel(); l.Close(); <-done })
	return l.Addr().String()
}

// Hang reads the request and never responds.
func Hang(_ http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body) // so that the server notices a closed connection
	<-r.Context().Done()
}
