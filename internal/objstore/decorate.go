package objstore

import (
	"context"

	"github.com/tierfs/tierfs/metrics"
)

// Options combines the options of all decorators.
type Options struct {
	Metrics  *metrics.Store // may be nil
	Deadline DeadlineOptions
	Breaker  *Breaker     // shared by the store's decorators; may be nil
	Gate     *Limiter     // shared by the store's decorators; may be nil
	Priority Priority     // for calls whose context sets no priority
	Retry    RetryOptions // Decorate sets Retry.Metrics to Metrics
}

// Decorate wraps a bare store with metrics, deadlines, a circuit breaker, a concurrency limiter and
// retries.
func Decorate(s Store, o Options) Store {
	o.Retry.Metrics = o.Metrics
	s = WithBreaker(WithDeadline(WithMetrics(s, o.Metrics), o.Deadline), o.Breaker)
	return WithRetry(WithLimiter(s, o.Gate, o.Priority), o.Retry)
}

// around passes each call to a store through do. The embedding type must implement GetRange,
// because that call continues after it returns.
type around struct {
	s  Store
	do func(ctx context.Context, f func() error) error
}

func (a around) Put(ctx context.Context, key string, body Body, opts PutOptions) (result PutResult, err error) {
	err = a.do(ctx, func() error {
		result, err = a.s.Put(ctx, key, body, opts)
		return err
	})
	return result, err
}

func (a around) Head(ctx context.Context, key string) (info Info, err error) {
	err = a.do(ctx, func() error {
		info, err = a.s.Head(ctx, key)
		return err
	})
	return info, err
}

func (a around) Delete(ctx context.Context, keys ...string) error {
	return a.do(ctx, func() error { return a.s.Delete(ctx, keys...) })
}

func (a around) List(ctx context.Context, prefix, after string, opts ListOptions) (page Page, err error) {
	err = a.do(ctx, func() error {
		page, err = a.s.List(ctx, prefix, after, opts)
		return err
	})
	return page, err
}
