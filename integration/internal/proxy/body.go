package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

// slowBody applies the proxy's bandwidth limit to each piece of a body.
type slowBody struct {
	io.ReadCloser
	ctx context.Context
	p   *Proxy
}

func (b *slowBody) Read(buf []byte) (int, error) {
	n, err := b.ReadCloser.Read(buf[:min(len(buf), piece)])
	if n > 0 {
		delay := b.p.limiter.ReserveN(time.Now(), n).Delay()
		if !b.p.sleep(b.ctx, delay) || !b.p.wait(b.ctx, &b.p.pace, float64(n)/piece) {
			return n, context.Canceled
		}
	}
	return n, err
}

// errTruncated is the error of a truncated body.
var errTruncated = errors.New("the body was truncated")

// truncatedBody fails after a number of bytes.
type truncatedBody struct {
	io.ReadCloser
	left int64
}

func (b *truncatedBody) Read(buf []byte) (int, error) {
	if b.left == 0 {
		return 0, errTruncated
	}
	n, err := b.ReadCloser.Read(buf[:min(int64(len(buf)), b.left)])
	b.left -= int64(n)
	return n, err
}

// shortBody returns EOF before the end of the body that it wraps.
type shortBody struct {
	io.Reader
	io.Closer
}

// shiftRange shifts the Content-Range of a response, if there is one, by one byte.
func shiftRange(h http.Header) {
	var first, last, size int64
	if n, err := fmt.Sscanf(h.Get("Content-Range"), "bytes %d-%d/%d", &first, &last, &size); n == 3 && err == nil {
		h.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", first+1, last+1, size))
	}
}

// recorder records the status of a response.
type recorder struct {
	http.ResponseWriter
	status int
}

func (r *recorder) WriteHeader(status int) {
	if status >= http.StatusOK { // 1xx statuses precede the final response
		r.status = status
	}
	r.ResponseWriter.WriteHeader(status)
}

func (r *recorder) Write(b []byte) (int, error) {
	if r.status == 0 {
		r.status = http.StatusOK
	}
	return r.ResponseWriter.Write(b)
}

// Unwrap is for http.ResponseController.
func (r *recorder) Unwrap() http.ResponseWriter { return r.ResponseWriter }
