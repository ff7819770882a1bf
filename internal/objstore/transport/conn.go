package transport

import (
	"context"
	"io"
	"net"
	"time"
)

const (
	minWrite = 32 << 10  // the size that net/http would use
	maxWrite = 256 << 10 // still fits the CPU's cache

	// slowRead is the time from which a read of a body counts as throttled.
	slowRead = 20 * time.Millisecond
)

// largeWriteConn sends a request's body in large writes, which saves CPU time. It has no effect
// below TLS, which writes one record of 16 KiB at a time.
type largeWriteConn struct{ net.Conn }

// withLargeWrites returns a function that dials a largeWriteConn.
func withLargeWrites(d *Dialer) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := d.Dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return largeWriteConn{conn}, nil
	}
}

// ReadFrom implements io.ReaderFrom. The writes grow only while the body is fast. A large read of a
// throttled body would leave the connection idle for so long that the store might close it.
func (c largeWriteConn) ReadFrom(body io.Reader) (sent int64, err error) {
	var buf []byte
	for size := minWrite; ; {
		if len(buf) < size {
			buf = make([]byte, size)
		}
		began := time.Now()
		n, readErr := body.Read(buf[:size])
		if time.Since(began) >= slowRead {
			size = minWrite
		} else if n == size {
			size = min(2*size, maxWrite)
		}
		if n > 0 {
			n, err = c.Write(buf[:n])
			sent += int64(n)
		}
		switch {
		case err != nil, readErr == io.EOF:
			return sent, err
		case readErr != nil:
			return sent, readErr
		}
	}
}
