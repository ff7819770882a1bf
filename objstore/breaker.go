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

// ErrOpen: the breaker is open, the store was not asked. It comes with [ErrTransient].
var ErrOpen = errors.New("circuit breaker open after repeated store failures")

const (
	// A breaker opens after breakerTries tries that failed one after the other, over breakerSpan or longer.
	breakerTries = 8
	breakerSpan  = 5 * time.Second
	// breakerPause is the time between two probes. It adds to each outage, so it is short.
	breakerPause = 2 * time.Second
	// breakerLead is how much earlier a call for an object that has not failed yet may be the probe. Perhaps only the
	// objects that failed are unreadable.
	breakerLead = 250 * time.Millisecond
)

// A Breaker is a circuit breaker. While the store does not answer, calls fail at once, and every two seconds one of them, the
// probe, goes through.
//
// Any answer closes the breaker: "no such object", "access denied" and "slow down" are answers, too. A call for an object that has not
// failed is preferred as the probe, so that a few unreadable objects do not keep the breaker open.
//
// One Breaker belongs to one store, however many decorators that has. All methods may be called in
// parallel, and on nil, which never opens.
type Breaker struct {
	mu     sync.Mutex
	failed int       // tries in a row
	since  time.Time // when the first of them failed
	open   bool
	until  time.Time // no probe before this time
	keys   []string  // of the last tries that failed
	last   error     // of the last of them
}

// Open reports whether the store counts as away, and since when.
func (b *Breaker) Open() (since time.Time, open bool) {
	if b == nil {
		return time.Time{}, false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.since, b.open
}

// enter asks whether a try for key may go through.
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
		b.until = time.Now().Add(breakerPause) // one that hangs does not keep others from asking
		return true, nil
	}
	err = fmt.Errorf("%w: %w (since %s): %v", ErrTransient, ErrOpen, b.since.UTC().Format(time.RFC3339), b.last)
	return false, WithRetryAfter(err, wait)
}

// leave records how a try for key ended. A try whose caller gave up does not count as a failure.
func (b *Breaker) leave(ctx context.Context, key string, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if answered(err) {
		b.failed, b.open, b.keys, b.last = 0, false, nil, nil
		return
	}
	if ctx.Err() == nil || b.last == nil {
		b.last = err
	}
	if !slices.Contains(b.keys, key) {
		b.keys = append(b.keys[max(len(b.keys)+1-breakerTries, 0):], key)
	}
	if ctx.Err() == nil && !b.open {
		if b.failed++; b.failed == 1 {
			b.since = time.Now()
		}
		if b.failed >= breakerTries && time.Since(b.since) >= breakerSpan {
			b.open, b.until = true, time.Now().Add(breakerPause)
		}
	}
}

// answered reports whether a try had an answer, whatever it was.
func answered(err error) bool {
	for _, e := range []error{ErrTransient, context.DeadlineExceeded, context.Canceled} {
		if errors.Is(err, e) {
			return false
		}
	}
	return true
}

// WithBreaker sends calls to s through b; see [Breaker]. s must bound its calls, see [WithDeadline]: who
// hangs has not failed yet.
func WithBreaker(s Store, b *Breaker) Store {
	if b == nil {
		return s
	}
	c := &broken{b: b}
	c.around = around{s, func(ctx context.Context, f func() error) error { return c.pass(ctx, "", f) }}
	return c
}

type broken struct {
	around
	b *Breaker
}

// pass makes a call for key, "" for several or none.
func (c *broken) pass(ctx context.Context, key string, f func() error) error {
	if _, err := c.b.enter(key); err != nil {
		return err
	}
	err := f()
	c.b.leave(ctx, key, err)
	return err
}

func (c *broken) Head(ctx context.Context, key string) (info Info, err error) {
	err = c.pass(ctx, key, func() error {
		info, err = c.s.Head(ctx, key)
		return err
	})
	return info, err
}

// Put sends a Head first if it is the probe: an upload takes long, and other calls wait for the result.
func (c *broken) Put(ctx context.Context, key string, body Body, opts PutOptions) error {
	probe, err := c.b.enter(key)
	if err != nil {
		return err
	}
	if probe {
		_, err := c.s.Head(ctx, key)
		if c.b.leave(ctx, key, err); !answered(err) {
			return err
		}
	}
	err = c.s.Put(ctx, key, body, opts)
	c.b.leave(ctx, key, err)
	return err
}

// GetRange counts as answered when the answer begins. A body that breaks off is no outage.
func (c *broken) GetRange(ctx context.Context, key string, off, n int64) (r io.ReadCloser, err error) {
	err = c.pass(ctx, key, func() error {
		r, err = c.s.GetRange(ctx, key, off, n)
		return err
	})
	return r, err
}
