package s3

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
)

// On a thin link, the response to a PUT comes long after the socket has accepted the last byte.
func TestPutWaitsForItsSocketToDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := New(t.Context(), location.S3{Bucket: "b", Endpoint: "http://127.0.0.1:1", AccessKey: "a", SecretKey: "s"})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		s.pools[0].DialContext = func(context.Context, string, string) (net.Conn, error) {
			client, server := net.Pipe()
			go respondAfter(t.Context(), server, 55*time.Second)
			return client, nil
		}

		store := objstore.WithDeadline(s, objstore.DeadlineOptions{})
		if _, err := store.Put(t.Context(), "key", objstore.BytesBody(make([]byte, 512<<10)), objstore.PutOptions{}); err != nil {
			t.Error(err)
		}
	})
}

// respondAfter reads one request. The client reports every failure.
func respondAfter(ctx context.Context, conn net.Conn, delay time.Duration) {
	defer conn.Close()
	req, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil {
		return
	}
	_, _ = io.Copy(io.Discard, req.Body)

	select {
	case <-time.After(delay):
		_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\nETag: \"1\"\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")
	case <-ctx.Done():
	}
}
