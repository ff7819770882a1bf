package objstore

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

const (
	// lowerPace is the least time between two reductions of the limit: calls that are under way together are refused together.
	// For as long after a refusal the limit does not rise.
	lowerPace = time.Second
	// calmTime is how long the store must not have refused anything before the gate stops limiting. Calls that it refused
	// have come back by then.
	calmTime = 10 * time.Second
	// readerPatience is how long a call of class Waiting stays in the queue before it may exceed the limit.
	readerPatience = time.Second
	// longestQueue is how long a call stays in the queue before its age counts more than its class.
	longestQueue = 5 * time.Second
	// longestHold is the most that a Retry-After of the store is obeyed.
	longestHold = time.Minute
)

// A Gate orders calls by urgency while a store throttles.
//
// Until the store answers [ErrThrottled], every call passes at once. Then the gate allows half as many calls at once as there were, and
// one more after each round of answers, until there is room for all. Other calls queue. The most urgent goes first (see [Priority],
// which may rise meanwhile), and among equals the oldest. A call leaves the queue when its context ends. After a Retry-After the
// gate lets nobody in before that time, but waits a minute at most.
//
// Two rules keep calls from waiting for ever. Every other place goes to the oldest call, if it has waited for five seconds.
// And one call of class Waiting that has waited for a second may exceed the limit, so that large uploads do not block a reader.
//
// One Gate belongs to one store, however many decorators that has. All methods may be called
// in parallel, and it has no goroutine.
type Gate struct {
	mu       sync.Mutex  // guards what follows
	active   int         // calls under way
	readers  int         // of these, calls of class Waiting
	byAge    bool        // the last place within the limit went to the oldest call
	limit    int         // of active; 0: no limit
	answers  int         // since the limit changed
	peak     int         // the most calls that were active or queued at once since the limit changed
	lowered  time.Time   // when the limit was last reduced
	refused  time.Time   // when the store last throttled
	notUntil time.Time   // nobody is let in before this time
	timer    *time.Timer // calls dispatch when the next call may enter; nil: not needed
	queue    list.List   // of *caller, the oldest first
}

// caller is a call at the gate.
type caller struct {
	u     *Urgency
	since time.Time
	p     Priority      // when it was let in
	in    chan struct{} // closed when it is let in
}

// Limit returns how many calls may be under way, 0 for any number, and how many wait for that.
func (g *Gate) Limit() (limit, queued int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.limit, g.queue.Len()
}

// enter waits until a call may begin. Pass its result to leave when the call is over.
func (g *Gate) enter(ctx context.Context, u *Urgency) (*caller, error) {
	c := &caller{u: u, since: time.Now(), in: make(chan struct{})}
	u.gate.Store(g) // before its priority is looked at, which may change now
	g.mu.Lock()
	e := g.queue.PushBack(c)
	g.peak = max(g.peak, g.active+g.queue.Len())
	g.dispatch()
	g.mu.Unlock()
	select {
	case <-c.in: // whatever has become of ctx
		return c, nil
	default:
	}
	select {
	case <-c.in:
		return c, nil
	case <-ctx.Done():
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	select {
	case <-c.in:
		g.release(c)
	default:
		g.queue.Remove(e)
	}
	return nil, fmt.Errorf("while the store is throttling requests: %w", context.Cause(ctx))
}

// dispatch lets in all calls that may go. g.mu is held.
func (g *Gate) dispatch() {
	if g.queue.Len() == 0 {
		return
	}
	wait := time.Until(g.notUntil)
	for g.queue.Len() > 0 && wait <= 0 {
		e, p, byAge := g.next()
		c := e.Value.(*caller)
		if wait = g.wait(c, p); wait != 0 {
			break // nor may anybody behind it
		}
		g.queue.Remove(e)
		c.p = p
		if g.hasRoom() {
			g.byAge = byAge
		}
		g.active++
		if p == Waiting {
			g.readers++
		}
		close(c.in)
	}
	if wait > 0 && g.timer == nil {
		g.timer = time.AfterFunc(wait, g.timerFired)
	}
}

// hasRoom reports whether one more call stays within the limit.
func (g *Gate) hasRoom() bool { return g.limit == 0 || g.active < g.limit }

// next returns the call that goes first, and its class. byAge: it goes first because it has waited so long, which counts only while there
// is room within the limit.
func (g *Gate) next() (next *list.Element, class Priority, byAge bool) {
	if first := g.queue.Front(); g.hasRoom() && !g.byAge {
		if c := first.Value.(*caller); time.Since(c.since) >= longestQueue {
			return first, c.u.priority(), true
		}
	}
	for e := g.queue.Front(); e != nil; e = e.Next() {
		if p := e.Value.(*caller).u.priority(); next == nil || p > class {
			next, class = e, p
		}
	}
	return next, class, false
}

func (g *Gate) timerFired() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.timer = nil
	g.dispatch()
}

// recheck lets in calls that have become urgent enough.
func (g *Gate) recheck() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.dispatch()
}

// wait returns how long c, of class p, still has to wait. Negative: until another call ends.
func (g *Gate) wait(c *caller, p Priority) time.Duration {
	switch {
	case g.hasRoom() || p == Resumed:
		return 0
	case p == Waiting && g.readers == 0:
		return max(time.Until(c.since.Add(readerPatience)), 0)
	}
	return -1
}

// leave ends a call.
func (g *Gate) leave(c *caller) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.release(c)
}

// release gives back the place of c. g.mu is held.
func (g *Gate) release(c *caller) {
	g.active--
	if c.p == Waiting {
		g.readers--
	}
	g.dispatch()
}

// record adjusts the limit to what the store answered.
func (g *Gate) record(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case errors.Is(err, ErrThrottled):
		g.lower(RetryAfter(err))
	case g.limit > 0 && answered(err):
		g.raise()
	}
}

// lower halves the limit, and keeps the gate closed for as long as the store asks. g.mu is held.
func (g *Gate) lower(after time.Duration) {
	now := time.Now()
	if until := now.Add(min(after, longestHold)); until.After(g.notUntil) {
		g.notUntil = until
	}
	g.answers, g.refused = 0, now
	if now.Sub(g.lowered) < lowerPace {
		return
	}
	was := g.active
	if g.limit > 0 {
		was = min(was, g.limit)
	}
	g.limit, g.lowered = max(was/2, 1), now
	g.peak = g.active + g.queue.Len()
}

// raise counts an answer, and raises the limit after a round of them. g.mu is held.
func (g *Gate) raise() {
	calm := time.Since(g.refused)
	if calm < lowerPace {
		return
	}
	if g.answers++; g.answers < g.limit {
		return
	}
	g.answers = 0
	g.limit++
	if g.peak < g.limit && calm >= calmTime {
		g.limit = 0
	}
	g.peak = g.active + g.queue.Len()
	g.dispatch()
}

// WithGate sends calls to s through g, with class p where their context does not say another; see [Gate]. A
// GetRange is under way until its reader is closed.
func WithGate(s Store, g *Gate, p Priority) Store {
	if g == nil {
		return s
	}
	c := &gated{g: g, u: NewUrgency(p)}
	c.around = around{s, c.pass}
	return c
}

type gated struct {
	around
	g *Gate
	u *Urgency
}

func (c *gated) pass(ctx context.Context, f func() error) error {
	call, err := c.g.enter(ctx, urgencyOf(ctx, c.u))
	if err != nil {
		return err
	}
	defer c.g.leave(call)
	err = f()
	c.g.record(err)
	return err
}

func (c *gated) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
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
	return &gatedReader{ReadCloser: r, leave: sync.OnceFunc(func() { c.g.leave(call) })}, nil
}

type gatedReader struct {
	io.ReadCloser
	leave func() // may be called again
}

func (r *gatedReader) Close() error {
	defer r.leave()
	return r.ReadCloser.Close()
}
