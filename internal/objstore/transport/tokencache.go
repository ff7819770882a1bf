package transport

import (
	"context"
	"errors"
	"sync"
	"time"
)

// A [TokenCache] keeps a credential that expires, and renews it in the background.
//
// The caches of the SDKs and of golang.org/x/oauth2 do not fit: their callers wait for each renewal or
// beyond their contexts, or fail with a renewal although the old credential is still valid.

// ErrTokensClosed is the error of [TokenCache.Get] after [TokenCache.Close].
var ErrTokensClosed = errors.New("the store is closed")

// Token is a credential that is used until Expires, and renewed from RenewAt on.
type Token[T any] struct {
	Value            T
	RenewAt, Expires time.Time
}

// FetchToken requests a new token. Its context ends when the cache is closed.
type FetchToken[T any] func(context.Context) (Token[T], error)

// TokenCache keeps one token. All methods are safe for concurrent use.
type TokenCache[T any] struct {
	backoff       time.Duration
	renewalFailed func(validFor time.Duration, err error)
	ctx           context.Context // ends at Close
	cancel        context.CancelFunc
	work          sync.WaitGroup

	mu      sync.Mutex // guards the fields below
	token   Token[T]
	flight  *flight[T] // nil unless a fetch is in flight
	renewed time.Time  // when the last early renewal ended
}

// flight is a fetch in progress. Its fields are set before done is closed.
type flight[T any] struct {
	done  chan struct{}
	token Token[T]
	err   error
}

// NewTokenCache returns an empty cache. backoff is the time between two early renewals. renewalFailed, which
// may be nil, is called when one of them fails, and must not use the cache.
func NewTokenCache[T any](backoff time.Duration, renewalFailed func(validFor time.Duration, err error)) *TokenCache[T] {
	c := &TokenCache[T]{backoff: backoff, renewalFailed: renewalFailed}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// Get returns the token. It waits only if there is no valid one, and never beyond ctx. All waiting
// callers share one fetch.
func (c *TokenCache[T]) Get(ctx context.Context, fetch FetchToken[T]) (T, error) {
	value, f, err := c.current(fetch)
	if f == nil {
		return value, err
	}
	select {
	case <-f.done:
		return f.token.Value, f.err
	case <-ctx.Done():
		return value, context.Cause(ctx)
	}
}

// current returns a valid token, or the fetch to wait for. It starts a renewal if that is due.
func (c *TokenCache[T]) current(fetch FetchToken[T]) (value T, _ *flight[T], _ error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		return value, nil, ErrTokensClosed
	}

	now := time.Now()
	valid := now.Before(c.token.Expires)
	due := !now.Before(c.token.RenewAt) && now.Sub(c.renewed) >= c.backoff
	if c.flight == nil && (!valid || due) {
		f := &flight[T]{done: make(chan struct{})}
		c.flight = f
		c.work.Go(func() { c.run(f, fetch) })
	}
	if valid {
		return c.token.Value, nil, nil
	}
	return value, c.flight, nil
}

// run fetches a token, and keeps it unless Forget was called meanwhile.
func (c *TokenCache[T]) run(f *flight[T], fetch FetchToken[T]) {
	defer close(f.done)
	f.token, f.err = fetch(c.ctx)
	if f.err != nil && c.ctx.Err() != nil {
		f.err = ErrTokensClosed
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.flight != f {
		return
	}
	c.flight = nil
	validFor := time.Until(c.token.Expires)
	if validFor > 0 {
		c.renewed = time.Now()
	}
	if f.err == nil {
		c.token = f.token
	} else if validFor > 0 && c.renewalFailed != nil {
		c.renewalFailed(validFor, f.err)
	}
}

// Forget discards the token, and the result of a fetch in flight.
func (c *TokenCache[T]) Forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.token = Token[T]{}
	c.flight = nil
}

// Close cancels any fetch and waits for it to end.
func (c *TokenCache[T]) Close() {
	c.mu.Lock()
	c.cancel()
	c.mu.Unlock()
	c.work.Wait()
}
