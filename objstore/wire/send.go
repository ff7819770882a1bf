package wire

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/tierfs/tierfs/objstore"
)

const (
	maxDocument = 32 << 20 // of an answer that is no object: a page of a listing has about 1 MiB
	maxRefusal  = 64 << 10 // how much of a refusal's document is read

	// lastBytes is how long the end of a request's body may take when its answer is there already.
	lastBytes = time.Second
)

// Refusal is an answer whose status is no success. Its text says nothing of the answer, which may repeat a secret.
type Refusal struct {
	Status int
	Header http.Header
	Body   []byte // the first 64 KiB
}

func (r *Refusal) Error() string { return fmt.Sprintf("HTTP status %d", r.Status) }

// WrongAnswer is an answer with a status of success that is not what was asked for. Err has one of objstore's kinds.
type WrongAnswer struct{ Err error }

func (e WrongAnswer) Error() string { return e.Err.Error() }
func (e WrongAnswer) Unwrap() error { return e.Err }

// Send makes a request, once. The answer has a status of success: any other is a *Refusal. Whoever says that all is
// well before he has the whole body is not believed: that is a WrongAnswer.
func Send(c *http.Client, req *http.Request) (*http.Response, error) {
	sent := watchBody(req)
	resp, err := c.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode < 200 || resp.StatusCode > 299 {
		defer resp.Body.Close()
		text, _ := io.ReadAll(io.LimitReader(resp.Body, maxRefusal)) // a part of it says something too
		return nil, &Refusal{resp.StatusCode, resp.Header, text}
	}
	if err := sent.wait(req.Context()); err != nil {
		resp.Body.Close()
		return nil, err
	}
	return resp, nil
}

// Document makes a request, once, and reads its whole answer, which is no object.
func Document(c *http.Client, req *http.Request) (*http.Response, []byte, error) {
	resp, err := Send(c, req)
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxDocument))
	return resp, b, err
}

// sentBody is the body of a request, which knows when all of it was taken.
type sentBody struct {
	io.ReadCloser
	once  sync.Once
	ended chan struct{} // closed at its end
	whole bool          // guarded by ended
}

// watchBody wraps the request's body; nil when there is none.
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

// wait waits for the end of the body, and fails if it was not taken whole.
func (b *sentBody) wait(ctx context.Context) error {
	if b == nil {
		return nil
	}
	limit := time.NewTimer(lastBytes)
	defer limit.Stop()
	select {
	case <-b.ended:
	case <-limit.C:
		b.end(false)
	case <-ctx.Done():
		b.end(false)
	}
	if <-b.ended; !b.whole {
		return WrongAnswer{fmt.Errorf("%w: the response arrived before the whole body was sent", objstore.ErrTransient)}
	}
	return nil
}
