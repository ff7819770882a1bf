package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

// errStalled ends a body that delivered no byte for Range.Stall.
var errStalled = errors.New("the body stalled")

// Range is a ranged GET.
type Range struct {
	Key      string
	Off, Len int64
	Stall    time.Duration     // a body fails with ErrTransient after this long without a byte
	Failure  func(error) error // classifies a connection error
}

// CheckResponse compares the response headers with the requested range. length is the Content-Length,
// or negative if that header is missing.
func (r Range) CheckResponse(contentRange string, length int64) error {
	var first, last, total int64
	if _, err := fmt.Sscanf(contentRange, "bytes %d-%d/%d", &first, &last, &total); err != nil {
		return fmt.Errorf("get %s: %w: Content-Range %q", r.Key, objstore.ErrTransient, OneLine(contentRange))
	}
	if total < r.Off+r.Len {
		return fmt.Errorf("get %s: %w: %d bytes at %d of %d", r.Key, objstore.ErrRange, r.Len, r.Off, total)
	}
	wrongLength := length >= 0 && length != r.Len
	if first != r.Off || last != r.Off+r.Len-1 || wrongLength {
		return fmt.Errorf("get %s: %w: Content-Range %q for %d bytes at %d", r.Key, objstore.ErrTransient, OneLine(contentRange), r.Len, r.Off)
	}
	return nil
}

// Get validates the key and the range, and makes the request as Open does. It retries once if the
// store rejected the credentials and they can be renewed.
func (r Range) Get(ctx context.Context, creds *Renewable, request func(context.Context) (io.ReadCloser, error)) (io.ReadCloser, error) {
	if err := objstore.CheckKey(r.Key); err != nil {
		return nil, err
	}
	if err := objstore.CheckRange(r.Key, r.Off, r.Len); err != nil {
		return nil, err
	}
	return Try(creds, func() (io.ReadCloser, error) { return r.Open(ctx, request) })
}

// Open makes the request, which must end when its context does, and returns a reader of exactly Len
// bytes of the body, as objstore.Store.GetRange guarantees. If request returns both a body and an
// error, the body is closed unread.
func (r Range) Open(parent context.Context, request func(context.Context) (io.ReadCloser, error)) (io.ReadCloser, error) {
	ctx, cancel := context.WithCancelCause(parent)
	body, err := request(ctx)
	if err != nil {
		cancel(nil) // cancel first, so that Close does not drain the body
		if body != nil {
			body.Close()
		}
		return nil, err
	}
	b := &ranged{r: r, parent: parent, ctx: ctx, cancel: cancel, body: body, rest: r.Len}
	b.watchdog = time.AfterFunc(r.Stall, func() { cancel(errStalled) })
	b.watchdog.Stop()
	return b, nil
}

// ranged is a body that returns exactly rest bytes or an error.
type ranged struct {
	r        Range
	parent   context.Context
	ctx      context.Context
	cancel   context.CancelCauseFunc
	body     io.ReadCloser
	rest     int64
	watchdog *time.Timer // runs only during a Read
	err      error
}

func (b *ranged) Read(p []byte) (int, error) {
	if b.err != nil {
		return 0, b.err
	}
	if b.rest == 0 {
		b.err = io.EOF
		return 0, io.EOF
	}
	if b.parent.Err() != nil { // the body would still return buffered bytes
		b.err = fmt.Errorf("get %s: %w", b.r.Key, context.Cause(b.parent))
		return 0, b.err
	}
	b.watchdog.Reset(b.r.Stall)
	n, err := b.body.Read(p[:min(int64(len(p)), b.rest)])
	b.watchdog.Stop()
	b.rest -= int64(n)
	switch {
	case b.rest == 0 || err == nil:
		return n, nil
	case b.parent.Err() != nil:
		b.err = fmt.Errorf("get %s: %w", b.r.Key, context.Cause(b.parent))
	case b.ctx.Err() != nil:
		b.err = fmt.Errorf("get %s: %w: %w", b.r.Key, objstore.ErrTransient, context.Cause(b.ctx))
	case err == io.EOF || errors.Is(err, io.ErrUnexpectedEOF):
		b.err = fmt.Errorf("get %s: %w: %d bytes missing: %w", b.r.Key, objstore.ErrShort, b.rest, io.ErrUnexpectedEOF)
	default:
		b.err = fmt.Errorf("get %s: %w", b.r.Key, b.r.Failure(err))
	}
	return n, b.err
}

// Close ends the request. The connection is reused if the body was read to its end.
func (b *ranged) Close() error {
	if b.rest > 0 {
		b.cancel(nil)
	}
	err := b.body.Close()
	b.cancel(nil)
	if b.err == nil {
		b.err = fmt.Errorf("get %s: %w: read of a closed body", b.r.Key, objstore.ErrInvalid)
	}
	if b.rest > 0 {
		return nil // the caller closed early, or has already received the error
	}
	return err
}
