package transport

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

// recordedBody records the size of each read, and delays the reads after the first few.
type recordedBody struct {
	io.Reader
	fast  int
	sizes []int // in KiB
}

func (b *recordedBody) Read(p []byte) (int, error) {
	if len(b.sizes) >= b.fast {
		time.Sleep(time.Second)
	}
	b.sizes = append(b.sizes, len(p)>>10)
	return b.Reader.Read(p)
}

// writerConn is a connection that can only be written.
type writerConn struct {
	net.Conn
	w io.Writer
}

func (c writerConn) Write(p []byte) (int, error) { return c.w.Write(p) }

func TestWritesGrowOnlyWhileTheBodyIsFast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		content := make([]byte, 800<<10+1)
		rand.Read(content)
		body := &recordedBody{Reader: bytes.NewReader(content), fast: 4}
		var got bytes.Buffer
		n, err := largeWriteConn{writerConn{w: &got}}.ReadFrom(body)
		if err != nil || n != int64(len(content)) || !bytes.Equal(got.Bytes(), content) {
			t.Errorf("sent %d of %d bytes, or other bytes: %v", n, len(content), err)
		}
		if want := []int{32, 64, 128, 256, 256, 32, 32, 32, 32}; !slices.Equal(body.sizes, want) {
			t.Errorf("reads of %v KiB, want %v", body.sizes, want)
		}
	})
}

func TestLargeWritesReportErrors(t *testing.T) {
	content := []byte("content")
	failure := errors.New("intended failure")
	body := iotest.DataErrReader(io.MultiReader(bytes.NewReader(content), iotest.ErrReader(failure)))
	n, err := largeWriteConn{writerConn{w: io.Discard}}.ReadFrom(body)
	if n != int64(len(content)) || !errors.Is(err, failure) {
		t.Errorf("a body that fails: %d bytes, %v", n, err)
	}
	peer, closed := io.Pipe()
	peer.CloseWithError(failure)
	n, err = largeWriteConn{writerConn{w: closed}}.ReadFrom(iotest.DataErrReader(bytes.NewReader(content)))
	if n != 0 || !errors.Is(err, failure) {
		t.Errorf("a last write that fails: %d bytes, %v", n, err)
	}
}

// net/http passes the body of a request to the connection's ReadFrom.
func TestTransportUsesLargeWrites(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) }))
	defer server.Close()
	pool, err := Transport(Options{}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	defer pool.CloseIdleConnections()
	const size = 8 << 20
	body := &recordedBody{Reader: bytes.NewReader(make([]byte, size)), fast: size}
	req := httptest.NewRequestWithContext(t.Context(), http.MethodPut, server.URL, body)
	req.RequestURI = ""
	req.ContentLength = size
	if _, _, err := Document(Client(pool), req); err != nil {
		t.Fatal(err)
	}
	if !slices.Contains(body.sizes, maxWrite>>10) {
		t.Errorf("reads of %v KiB", body.sizes)
	}
}
