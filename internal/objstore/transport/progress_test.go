package transport

import (
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore/stall"
)

// A large listing on a thin link outlasts the timeout of its request.
func TestSlowDocumentIsNoStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		defer server.Close()
		go func() {
			_, _ = server.Read(make([]byte, 4<<10))
			_, _ = io.WriteString(server, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 409600\r\n\r\n")
			for range 100 {
				time.Sleep(time.Second)
				if _, err := server.Write(make([]byte, 4<<10)); err != nil {
					return
				}
			}
		}()
		pool := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return client, nil }}

		ctx, cancel := stall.WithTimeout(t.Context(), 10*time.Second, stall.MinRate)
		defer cancel()
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://127.0.0.1/", nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := Document(Client(pool), req); err != nil {
			t.Error(err)
		}
	})
}
