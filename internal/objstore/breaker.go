package objstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"
)

// ErrOpen reports that the circuit breaker is open and no request was sent. Such an error also
// wraps [ErrTransient].
var ErrOpen = errors.New("circuit breaker open after repeated store failures")

const (
	// The breaker opens after breakerFailures consecutive failures that span at least breakerSpan.
	breakerFailures = 8
	breakerSpan     = 5 * time.Second
	// probeInterval is the time between two probes. It is short because it extends every outage.
	probeInterval = 2 * time.Second
	// breakerLead is how much earlier a call may become the probe if its object has not failed yet.
	// The failures may be limited to a few unreadable objects.
	breakerLead = 250 * time.Millisecond
)

// A Breaker is a circuit breaker. While the store is unreachable, calls fail immediately, except
// for one probe every two seconds.
//
// Any response closes the breaker, including "no such object", "access denied" and "slow down". A
// call for an object that has not failed is preferred as the probe, so that a few unreadable
// objects do not keep the breaker open.
//
// A store has a single Breaker, which all its decorators share. All methods are safe for concurrent
// use. A nil Breaker never opens.
type Breaker struct {
	mu     sync.Mutex
	failed int       // consecutive failures
	since  time.Time // time of the first of these failures
	open   bool
	until  time.Time // no probe before this time
	keys   []string  // keys of the most recent failures
	last   error     // error of the most recent failure
}

// Open reports whether the store counts as unreachable, and since when.
func (b *Breaker) Open() (since time.Time, open bool) {
	if b == nil {
		return time.Time{}, false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.since, b.open
}

// enter decides whether an attempt for key may proceed.
func (b *Breaker) enter(key string) (probe bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.open {
		return false, nil
	}
	wait := time.Until(b.until)
	if !slices.Contains(b.keys, key) {
		wait -= breakerLead
	}
	if wait <= 0 {
		b.until = time.Now().Add(probeInterval) // a hanging probe must not block later probes
		return true, nil
	}
	err = fmt.Errorf("%w: %w (since %s): %v", ErrTransient, ErrOpen, b.since.UTC().Format(time.RFC3339), b.last)
	return false, WithRetryAfter(err, wait)
}

// leave records the result of an attempt for key. An attempt that its caller canceled does not
// count as a failure.
func (b *Breaker) leave(ctx context.Context, key string, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if responded(err) {
		b.failed = 0
		b.open = false
		b.keys = nil
		b.last = nil
		return
	}
	if ctx.Err() == nil || b.last == nil {
		b.last = err
	}
	if !slices.Contains(b.keys, key) {
		b.keys = append(b.keys[max(len(b.keys)+1-breakerFailures, 0):], key)
	}
	if ctx.Err() == nil && !b.open {
		b.failed++
		if b.failed == 1 {
			b.since = time.Now()
		}
		if b.failed >= breakerFailures && time.Since(b.since) >= breakerSpan {
			b.open, b.until = true, time.Now().Add(probeInterval)
		}
	}
}

// responded reports whether the store sent any response to an attempt.
func responded(err error) bool {
	for _, e := range []error{ErrTransient, context.DeadlineExceeded, context.Canceled} {
		if errors.Is(err, e) {
			return false
		}
	}
	return true
}

// WithBreaker passes calls to s through b; see [Breaker]. s must bound its calls (see
// [WithDeadline]), because a hanging call does not count as a failure.
func WithBreaker(s Store, b *Breaker) Store {
	if b == nil {
		return s
	}
	c := &breakerStore{b: b}
	c.around = around{s, func(ctx context.Context, f func() error) error { return c.pass(ctx, "", f) }}
	return c
}

type breakerStore struct {
	around
	b *Breaker
}

// pass runs a call for key, which is "" if the call has several keys or no key.
func (c *breakerStore) pass(ctx context.Context, key string, f func() error) error {
	if _, err := c.b.enter(key); err != nil {
		return err
	}
	err := f()
	c.b.leave(ctx, key, err)
	return err
}

func (c *breakerStore) Head(ctx context.Context, key string) (info Info, err error) {
	err = c.pass(ctx, key, func() error {
		info, err = c.s.Head(ctx, key)
		return err
	})
	return info, err
}

// Put sends a Head first if the Put is the probe, because an upload is slow and other calls wait
// for the probe's result.
func (c *breakerStore) Put(ctx context.Context, key string, body Body, opts PutOptions) (PutResult, error) {
	probe, err := c.b.enter(key)
	if err != nil {
		return PutResult{}, err
	}
	if probe {
		_, err := c.s.Head(ctx, key)
		c.b.leave(ctx, key, err)
		if !responded(err) {
			return PutResult{}, err
		}
	}
	result, err := c.s.Put(ctx, key, body, opts)
	c.b.leave(ctx, key, err)
	return result, err
}

// GetRange counts as successful once the response begins. A truncated body is not an outage.
func (c *breakerStore) GetRange(ctx context.Context, key string, off, n int64) (r io.ReadCloser, err error) {
	err = c.pass(ctx, key, func() error {
		r, err = c.s.GetRange(ctx, key, off, n)
		return err
	})
	return r, err
}
