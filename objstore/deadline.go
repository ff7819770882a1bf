package objstore

import (
	"context"
	"fmt"
	"io"
	"time"
)

// DeadlineOptions sets the time limits of one attempt. A zero field selects the default.
type DeadlineOptions struct {
	Put     time.Duration // 30 s, plus the body's transfer time at MinRate
	Get     time.Duration // 5 s, plus the range's transfer time at MinRate
	Request time.Duration // 10 s for Head, List and Delete; Delete gets 20 ms more per key
	MinRate int64         // 1 MiB/s; a slower connection counts as hung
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
		o.MinRate = 1 << 20
	}
	return o
}

func (o DeadlineOptions) transfer(base time.Duration, bytes int64) time.Duration {
	return base + time.Duration(float64(bytes)/float64(o.MinRate)*float64(time.Second))
}

// WithDeadline limits the duration of every call to s, including the reading of its body. If this
// limit expires before the caller's context does, the error is ErrTransient.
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
	return fmt.Errorf("%w: %s timed out after %v: %v", ErrTransient, op, limit, err)
}

func (b *bounded) do(ctx context.Context, op string, limit time.Duration, f func(context.Context) error) error {
	attemptCtx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return outcome(ctx, attemptCtx, limit, op, f(attemptCtx))
}

func (b *bounded) Put(ctx context.Context, key string, body Body, opts PutOptions) error {
	return b.do(ctx, "put", b.o.transfer(b.o.Put, body.Size), func(ctx context.Context) error {
		return b.s.Put(ctx, key, body, opts)
	})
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

func (b *bounded) List(ctx context.Context, prefix, after string) (page Page, err error) {
	err = b.do(ctx, "list", b.o.Request, func(ctx context.Context) error {
		page, err = b.s.List(ctx, prefix, after)
		return err
	})
	return page, err
}

func (b *bounded) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	limit := b.o.transfer(b.o.Get, n)
	attemptCtx, cancel := context.WithTimeout(ctx, limit)
	r, err := b.s.GetRange(attemptCtx, key, off, n)
	if err != nil {
		err = outcome(ctx, attemptCtx, limit, "get", err)
		cancel()
		return nil, err
	}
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
