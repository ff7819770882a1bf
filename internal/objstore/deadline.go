package objstore

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/tierfs/tierfs/internal/objstore/stall"
)

// DeadlineOptions sets how long one attempt may wait for the store without progress. A zero field
// selects the default.
type DeadlineOptions struct {
	Put     time.Duration // 30 s, plus up to 30 s for bytes that may still be in network buffers
	Get     time.Duration // 5 s
	Request time.Duration // 10 s for Head, List and Delete; Delete gets 20 ms more per key
	MinRate int64         // 1 KiB/s; a slower connection counts as hung
}

func (o DeadlineOptions) withDefaults() DeadlineOptions {
	if o.Put == 0 {
		o.Put = 30 * time.Second
	}
	if o.Get == 0 {
		o.Get = 5 * time.Second
	}
	if o.Request == 0 {
		o.Request = 10 * time.Second
	}
	if o.MinRate == 0 {
		o.MinRate = stall.MinRate
	}
	return o
}

// WithDeadline ends calls to s that make no progress, including the reading of their bodies. The
// time in which a Put waits for its body, or a GetRange for its reader, does not count. Unless the
// caller's context has ended too, the error is ErrTransient.
func WithDeadline(s Store, o DeadlineOptions) Store { return &bounded{s, o.withDefaults()} }

type bounded struct {
	s Store
	o DeadlineOptions
}

// outcome converts err to ErrTransient if the attempt's own deadline caused it.
func outcome(parent, attemptCtx context.Context, limit time.Duration, op string, err error) error {
	if err == nil || err == io.EOF || parent.Err() != nil || attemptCtx.Err() == nil {
		return err
	}
	return fmt.Errorf("%w: %s timed out after %v without progress: %v", ErrTransient, op, limit, err)
}

func (b *bounded) do(ctx context.Context, op string, limit time.Duration, f func(context.Context) error) error {
	attemptCtx, cancel := stall.WithTimeout(ctx, limit, b.o.MinRate)
	defer cancel()
	return outcome(ctx, attemptCtx, limit, op, f(attemptCtx))
}

func (b *bounded) Put(ctx context.Context, key string, body Body, opts PutOptions) (result PutResult, err error) {
	err = b.do(ctx, "put", b.o.Put, func(ctx context.Context) error {
		body.R = stall.Source(ctx, body.R)
		if body.Unlimited != nil {
			body.Unlimited = stall.Source(ctx, body.Unlimited)
		}
		result, err = b.s.Put(ctx, key, body, opts)
		return err
	})
	return result, err
}

func (b *bounded) Head(ctx context.Context, key string) (info Info, err error) {
	err = b.do(ctx, "head", b.o.Request, func(ctx context.Context) error {
		info, err = b.s.Head(ctx, key)
		return err
	})
	return info, err
}

func (b *bounded) Delete(ctx context.Context, keys ...string) error {
	limit := b.o.Request + time.Duration(len(keys))*20*time.Millisecond
	left := keys
	err := b.do(ctx, "delete", limit, func(ctx context.Context) error {
		err := b.s.Delete(ctx, keys...)
		left = RemainingKeys(err, keys)
		return err
	})
	return WithRemainingKeys(err, left)
}

func (b *bounded) List(ctx context.Context, prefix, after string, opts ListOptions) (page Page, err error) {
	err = b.do(ctx, "list", b.o.Request, func(ctx context.Context) error {
		page, err = b.s.List(ctx, prefix, after, opts)
		return err
	})
	return page, err
}

func (b *bounded) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	limit := b.o.Get
	attemptCtx, cancel := stall.WithTimeout(ctx, limit, b.o.MinRate)
	r, err := b.s.GetRange(attemptCtx, key, off, n)
	if err != nil {
		err = outcome(ctx, attemptCtx, limit, "get", err)
		cancel()
		return nil, err
	}

	r = stall.Download(attemptCtx, r)
	return &boundedReader{r: r, parent: ctx, attemptCtx: attemptCtx, cancel: cancel, limit: limit}, nil
}

type boundedReader struct {
	r                  io.ReadCloser
	parent, attemptCtx context.Context
	cancel             context.CancelFunc
	limit              time.Duration
}

func (r *boundedReader) Read(p []byte) (int, error) {
	n, err := r.r.Read(p)
	return n, outcome(r.parent, r.attemptCtx, r.limit, "get", err)
}

func (r *boundedReader) Close() error {
	defer r.cancel()
	return r.r.Close()
}
