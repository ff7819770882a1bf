package transport

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

const (
	maxDocument = 32 << 20 // limits a response other than object data; a listing page is about 1 MiB
	maxRefusal  = 64 << 10 // limits how much of an error response is read

	// bodyGrace is how long the rest of a request's body may take after the response has arrived.
	bodyGrace = time.Second
)

// Refusal is a response with an error status. Its Error method omits the body, which may contain a
// secret.
type Refusal struct {
	Status int
	Header http.Header
	Body   []byte // the first 64 KiB
}

func (r *Refusal) Error() string { return fmt.Sprintf("HTTP status %d", r.Status) }

// UnexpectedResponse is a successful response that does not match the request. Err wraps one of objstore's
// errors.
type UnexpectedResponse struct{ Err error }

func (e UnexpectedResponse) Error() string { return e.Err.Error() }
func (e UnexpectedResponse) Unwrap() error { return e.Err }

// Send makes a single request and returns a successful response. Any other status results in a
// *Refusal. A server that reports success before it has received the whole body is not trusted, and
// the error is a UnexpectedResponse.
func Send(c *http.Client, req *http.Request) (*http.Response, error) {
	sent := watchBody(req)
	resp, err := c.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode < 200 || resp.StatusCode > 299 {
		defer resp.Body.Close()
		text, _ := io.ReadAll(io.LimitReader(resp.Body, maxRefusal)) // a partial body is still useful
		return nil, &Refusal{resp.StatusCode, resp.Header, text}
	}
	if err := sent.wait(req.Context()); err != nil {
		resp.Body.Close()
		return nil, err
	}
	return resp, nil
}

// Document makes a single request and reads the whole response body, which must not be object data.
func Document(c *http.Client, req *http.Request) (*http.Response, []byte, error) {
	resp, err := Send(c, req)
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxDocument))
	return resp, b, err
}

// sentBody is a request body that records whether the transport read all of it.
type sentBody struct {
	io.ReadCloser
	once  sync.Once
	ended chan struct{} // closed when the body ends
	whole bool          // valid once ended is closed
}

// watchBody wraps the request's body. It returns nil if the request has no body.
func watchBody(req *http.Request) *sentBody {
	if req.Body == nil || req.Body == http.NoBody {
		return nil
	}
	b := &sentBody{ReadCloser: req.Body, ended: make(chan struct{})}
	req.Body = b
	return b
}

func (b *sentBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil {
		b.end(err == io.EOF)
	}
	return n, err
}

func (b *sentBody) Close() error {
	b.end(false)
	return b.ReadCloser.Close()
}

func (b *sentBody) end(whole bool) {
	b.once.Do(func() {
		b.whole = whole
		close(b.ended)
	})
}

// wait waits for the end of the body, and fails unless the transport read all of it.
func (b *sentBody) wait(ctx context.Context) error {
	if b == nil {
		return nil
	}
	limit := time.NewTimer(bodyGrace)
	defer limit.Stop()
	select {
	case <-b.ended:
	case <-limit.C:
		b.end(false)
	case <-ctx.Done():
		b.end(false)
	}
	<-b.ended
	if !b.whole {
		return UnexpectedResponse{fmt.Errorf("%w: the response arrived before the whole body was sent", objstore.ErrTransient)}
	}
	return nil
}
