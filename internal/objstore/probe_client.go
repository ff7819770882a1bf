package objstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

// probeTimeout bounds one attempt of a probe's request.
const probeTimeout = 5 * time.Second

var errProbeTimeout = fmt.Errorf("%w: request timed out after %v", ErrTransient, probeTimeout)

// probeClient sends the requests of a probe. It retries each request on its own, because a step of
// several requests might never get past a rate limit as a whole.
type probeClient struct{ s Store }

// send retries a throttled request with backoff. After any other transient error it retries once,
// immediately, because any connection can be closed or hang.
func (probeClient) send(ctx context.Context, request func(context.Context) error) error {
	attempt := func() error {
		attemptCtx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		err := request(attemptCtx)
		if err != nil && attemptCtx.Err() != nil && ctx.Err() == nil {
			return fmt.Errorf("%w: %v", errProbeTimeout, err)
		}
		return err
	}
	err := RetryThrottled(ctx, attempt)
	if errors.Is(err, ErrTransient) && ctx.Err() == nil {
		return RetryThrottled(ctx, attempt)
	}
	return err
}

func (c probeClient) Put(ctx context.Context, key string, body Body, opts PutOptions) (result PutResult, err error) {
	err = c.send(ctx, func(ctx context.Context) error {
		result, err = c.s.Put(ctx, key, body, opts)
		return err
	})
	return result, err
}

func (c probeClient) Delete(ctx context.Context, keys ...string) error {
	return c.send(ctx, func(ctx context.Context) error {
		err := c.s.Delete(ctx, keys...)
		keys = RemainingKeys(err, keys)
		return err
	})
}

func (c probeClient) Head(ctx context.Context, key string) (info Info, err error) {
	err = c.send(ctx, func(ctx context.Context) (err error) {
		info, err = c.s.Head(ctx, key)
		return err
	})
	return info, err
}

func (c probeClient) List(ctx context.Context, prefix, after string, opts ListOptions) (page Page, err error) {
	err = c.send(ctx, func(ctx context.Context) (err error) {
		page, err = c.s.List(ctx, prefix, after, opts)
		return err
	})
	return page, err
}

// Read returns a range of an object.
func (c probeClient) Read(ctx context.Context, key string, off, n int64) (data []byte, err error) {
	err = c.send(ctx, func(ctx context.Context) error {
		r, err := c.s.GetRange(ctx, key, off, n)
		if err != nil {
			return err
		}
		defer r.Close()
		data, err = io.ReadAll(r)
		return err
	})
	return data, err
}
