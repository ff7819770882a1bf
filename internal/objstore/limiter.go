package objstore

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/objstore/stall"
)

const (
	// reduceInterval is the minimum time between two reductions of the limit, because concurrent
	// calls tend to be throttled together. The limit also does not rise for this long after a
	// throttled call.
	reduceInterval = time.Second
	// recoveryTime is how long the store must not have throttled before the limiter stops limiting.
	// Throttled calls have been retried by then.
	recoveryTime = 10 * time.Second
	// readerQueueTimeout is how long a call of class Waiting queues before it may exceed the limit.
	readerQueueTimeout = time.Second
	// starvationAge is how long a call queues before its age takes precedence over its class.
	starvationAge = 5 * time.Second
	// maxRetryAfter is the longest Retry-After that the limiter honors.
	maxRetryAfter = time.Minute
)

// A Limiter is a concurrency limiter that orders calls by priority while a store throttles.
//
// Every call passes immediately until the store returns [ErrThrottled]. The limiter then halves the
// number of concurrent calls, and raises the limit by one after each round of responses until all
// calls fit. Calls beyond the limit queue by [Priority], which can rise while a call waits, and
// then by age. A call leaves the queue when its context ends. After a Retry-After the limiter
// admits no call until that time, or for one minute at most.
//
// Two rules prevent starvation. Every second slot goes to the oldest call, if that call has waited
// for five seconds. And one call of class Waiting that has waited for a second may exceed the
// limit, so that large uploads do not block a reader.
//
// A store has a single Limiter, which all its decorators share. All methods are safe for concurrent
// use. A Limiter runs no goroutine.
type Limiter struct {
	mu          sync.Mutex  // guards the fields below
	active      int         // calls in flight
	readers     int         // calls of class Waiting in flight
	byAge       bool        // the last slot within the limit went to the oldest call
	limit       int         // maximum for active; 0 means no limit
	responses   int         // responses since the limit changed
	peak        int         // maximum of active plus queued calls since the limit changed
	lowered     time.Time   // when the limit was last reduced
	throttled   time.Time   // when the store last throttled
	closedUntil time.Time   // no call is admitted before this time
	timer       *time.Timer // calls dispatch when the next call may enter; nil if not needed
	queue       list.List   // of *caller, oldest first
}

// caller is a queued or admitted call.
type caller struct {
	u        *Urgency
	since    time.Time
	p        Priority      // the priority at admission
	admitted chan struct{} // closed at admission
}

// Limit returns how many calls may be in flight (0 for no limit) and how many calls are queued.
func (g *Limiter) Limit() (limit, queued int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.limit, g.queue.Len()
}

// enter waits until a call may begin. The caller must pass the result to leave when the call ends.
func (g *Limiter) enter(ctx context.Context, u *Urgency) (*caller, error) {
	c := &caller{u: u, since: time.Now(), admitted: make(chan struct{})}
	u.limiter.Store(g) // before dispatch reads the priority, so that no Raise is missed
	g.mu.Lock()
	e := g.queue.PushBack(c)
	g.peak = max(g.peak, g.active+g.queue.Len())
	g.dispatch()
	g.mu.Unlock()
	select {
	case <-c.admitted: // an admitted call proceeds even if ctx has ended
		return c, nil
	default:
	}

	resume := stall.Pause(ctx) // the call waits for other calls, not for the store
	defer resume()
	select {
	case <-c.admitted:
		return c, nil
	case <-ctx.Done():
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	select {
	case <-c.admitted:
		g.release(c)
	default:
		g.queue.Remove(e)
	}
	return nil, fmt.Errorf("while the store is throttling requests: %w", context.Cause(ctx))
}

// dispatch admits all calls that may proceed. g.mu must be held.
func (g *Limiter) dispatch() {
	if g.queue.Len() == 0 {
		return
	}
	wait := time.Until(g.closedUntil)
	for g.queue.Len() > 0 && wait <= 0 {
		e, p, byAge := g.next()
		c := e.Value.(*caller)
		if wait = g.wait(c, p); wait != 0 {
			break // the calls behind c must wait too
		}
		g.queue.Remove(e)
		c.p = p
		if g.hasSlot() {
			g.byAge = byAge
		}
		g.active++
		if p == Waiting {
			g.readers++
		}
		close(c.admitted)
	}
	if wait > 0 && g.timer == nil {
		g.timer = time.AfterFunc(wait, g.timerFired)
	}
}

// hasSlot reports whether one more call fits within the limit.
func (g *Limiter) hasSlot() bool { return g.limit == 0 || g.active < g.limit }

// next returns the call to admit next, and its class. byAge is set if the call was chosen for its
// age, which happens only while a slot is free.
func (g *Limiter) next() (next *list.Element, class Priority, byAge bool) {
	if first := g.queue.Front(); g.hasSlot() && !g.byAge {
		if c := first.Value.(*caller); time.Since(c.since) >= starvationAge {
			return first, c.u.priority(), true
		}
	}
	for e := g.queue.Front(); e != nil; e = e.Next() {
		if p := e.Value.(*caller).u.priority(); next == nil || p > class {
			next = e
			class = p
		}
	}
	return next, class, false
}

func (g *Limiter) timerFired() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.timer = nil
	g.dispatch()
}

// recheck admits calls whose priority has risen.
func (g *Limiter) recheck() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.dispatch()
}

// wait returns how long c, of class p, must still wait. A negative result means until another call
// ends.
func (g *Limiter) wait(c *caller, p Priority) time.Duration {
	switch {
	case g.hasSlot() || p == Resumed:
		return 0
	case p == Waiting && g.readers == 0:
		return max(time.Until(c.since.Add(readerQueueTimeout)), 0)
	}
	return -1
}

// leave ends a call.
func (g *Limiter) leave(c *caller) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.release(c)
}

// release frees the slot of c. g.mu must be held.
func (g *Limiter) release(c *caller) {
	g.active--
	if c.p == Waiting {
		g.readers--
	}
	g.dispatch()
}

// record adjusts the limit according to the result of a call.
func (g *Limiter) record(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case errors.Is(err, ErrThrottled):
		g.lower(RetryAfter(err))
	case g.limit > 0 && responded(err):
		g.raise()
	}
}

// lower halves the limit, and admits no call for the delay that the store requested. g.mu must be
// held.
func (g *Limiter) lower(after time.Duration) {
	now := time.Now()
	if until := now.Add(min(after, maxRetryAfter)); until.After(g.closedUntil) {
		g.closedUntil = until
	}
	g.responses = 0
	g.throttled = now
	if now.Sub(g.lowered) < reduceInterval {
		return
	}
	was := g.active
	if g.limit > 0 {
		was = min(was, g.limit)
	}
	g.limit = max(was/2, 1)
	g.lowered = now
	g.peak = g.active + g.queue.Len()
}

// raise counts a response, and raises the limit after a round of responses. g.mu must be held.
func (g *Limiter) raise() {
	quiet := time.Since(g.throttled)
	if quiet < reduceInterval {
		return
	}
	g.responses++
	if g.responses < g.limit {
		return
	}
	g.responses = 0
	g.limit++
	if g.peak < g.limit && quiet >= recoveryTime {
		g.limit = 0
	}
	g.peak = g.active + g.queue.Len()
	g.dispatch()
}

// WithLimiter passes calls to s through g; see [Limiter]. Calls have class p unless their context sets a
// priority. A GetRange is in flight until its reader is closed.
func WithLimiter(s Store, g *Limiter, p Priority) Store {
	if g == nil {
		return s
	}
	c := &limitedStore{g: g, u: NewUrgency(p)}
	c.around = around{s, c.pass}
	return c
}

type limitedStore struct {
	around
	g *Limiter
	u *Urgency
}

func (c *limitedStore) pass(ctx context.Context, f func() error) error {
	call, err := c.g.enter(ctx, urgencyOf(ctx, c.u))
	if err != nil {
		return err
	}
	defer c.g.leave(call)
	err = f()
	c.g.record(err)
	return err
}

func (c *limitedStore) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	call, err := c.g.enter(ctx, urgencyOf(ctx, c.u))
	if err != nil {
		return nil, err
	}
	r, err := c.s.GetRange(ctx, key, off, n)
	c.g.record(err)
	if err != nil {
		c.g.leave(call)
		return nil, err
	}
	return &limitedReader{ReadCloser: r, leave: sync.OnceFunc(func() { c.g.leave(call) })}, nil
}

type limitedReader struct {
	io.ReadCloser
	leave func() // idempotent
}

func (r *limitedReader) Close() error {
	defer r.leave()
	return r.ReadCloser.Close()
}
