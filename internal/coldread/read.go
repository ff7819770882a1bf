package coldread

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
)

// coldRead is a read that may have to wait for the store.
type coldRead struct {
	Request
	p       *Policy
	tid     uint32                      // the reading thread; 0 if unknown
	timeout time.Duration               // the total, including the short timeout
	get     func(context.Context) error // the operation that the read waits for
	cached  bool                        // Buf is filled
	call    call                        // the thread's system call, for a thread that serves clients
	ahead   int64                       // bytes from Off that a lookup waits for; 0 for only Buf
}

// getBytes fills the buffer, and waits for the send that follows a lookup.
func (r *coldRead) getBytes(ctx context.Context) error {
	if !r.cached {
		if err := r.p.opt.Cache.ReadAt(ctx, r.Object, r.Buf, r.Off); err != nil {
			return err
		}
		r.cached = true
		r.Segment.served.Store(time.Now().UnixNano())
	}
	return r.awaitSend(ctx)
}

// run waits for as long as the reading thread is allowed to.
func (r *coldRead) run(ctx context.Context) error {
	p, tid, backfill := r.p, r.tid, r.Backfill
	r.Object.Cold = func() bool { return p.readsOnce(tid) || backfill != nil && backfill() }
	if serves, isLookup := r.forClient(); serves {
		return r.serveClient(ctx, isLookup)
	}
	if r.cached {
		return nil
	}
	if err := r.Segment.recentError(r.Off, len(r.Buf)); err != nil && !p.mustNotFail(r.Segment, tid, true) {
		return err
	}
	r.Object.RandomAccess = tid != 0 && !p.current().isBroker(tid, time.Now())
	rules := p.opt.Rules()
	if p.AnyStarting() && rules != nil && rules.ReadsBeforeOpens() {
		p.startups.endIfConsuming(tid, r.Segment, time.Now())
	}
	p.prefetchRound(tid, r.Request, false)
	wait := ctx
	if rules != nil && rules.ReadsOneByOne() && !isQueued(ctx) && !p.mustNotFail(r.Segment, tid, true) {
		var stop func()
		wait, stop = watch(ctx, samplePeriod, r.yieldCheck(time.Now()))
		defer stop()
	}
	if maxWaiting := p.maxWorkers(); maxWaiting > 0 && tid != 0 && !isQueued(ctx) && !p.mustNotFail(r.Segment, tid, true) {
		owner := ringOf(tid)
		limit, done := p.workers.wait(owner, tid, r.Segment, maxWaiting, time.Now())
		defer done()
		if limit > 0 {
			return r.tryBriefly(ctx, limit)
		}
		var stop func()
		wait, stop = p.workers.whileFree(ctx, owner, maxWaiting)
		defer stop()
	}
	return r.wait(ctx, wait)
}

// wait waits for the short timeout, and then for longer if that is allowed. ctx is the reader's
// context. wait is derived from ctx, and is canceled when the read must yield to other threads.
func (r *coldRead) wait(ctx, wait context.Context) error {
	served := r.p.store.beginRead(time.Now())
	short, err := r.tryShort(wait)
	if canKeepWaiting(wait, err) {
		err = r.block(wait, r.timeout-short, err)
	}
	served(err == nil, time.Now())
	if err != nil && !IsFinal(err) && wait.Err() != nil && ctx.Err() == nil {
		err = context.Cause(wait) // even if a deadline expired at the same moment
	}
	// a read that did not wait must not make others fail early
	if err != nil && ctx.Err() == nil && short > 0 {
		r.Segment.recordFailure(r.Off, len(r.Buf), err)
	}
	return err
}

// tryBriefly waits for at most limit. It remembers a timeout, so that a read of the same bytes
// shortly afterwards does not wait again.
func (r *coldRead) tryBriefly(ctx context.Context, limit time.Duration) error {
	err := r.try(ctx, limit)
	if canKeepWaiting(ctx, err) {
		r.Segment.recordFailure(r.Off, len(r.Buf), err)
	}
	return err
}

// canKeepWaiting reports whether a read that ended with err could continue to wait.
func canKeepWaiting(ctx context.Context, err error) bool {
	return errors.Is(err, ErrUnavailable) && ctx.Err() == nil
}

// tryShort waits for the short timeout, or for the rest of the thread's budget. It returns the
// limit that applied.
func (r *coldRead) tryShort(ctx context.Context) (time.Duration, error) {
	short := min(r.p.shortTimeout(), r.timeout)
	if !r.p.hasBudget(r.tid) {
		return short, r.try(ctx, short)
	}
	short, began := min(short, r.p.handlerTimeout()), time.Now()
	left := r.p.budgets.left(r.tid, short, began)
	if left == 0 {
		return 0, r.try(ctx, minWait)
	}
	err := r.try(ctx, left)
	now := time.Now()
	r.p.budgets.spend(r.tid, now.Sub(began), short, now)
	return left, err
}

// block continues a read that exceeded the short timeout and would otherwise fail with err. The
// read waits for the duration rest if it gets a slot, and indefinitely if it must not fail or the
// settings say so. A thread on which no client waits needs no slot.
func (r *coldRead) block(ctx context.Context, rest time.Duration, err error) error {
	p, hasSlot := r.p, true
	if p.mustBeStartup(r.Segment, r.tid) {
		defer p.startups.trackWait(r.tid, time.Now())()
	}
	if !neverRetries(r.tid) {
		var release func()
		hasSlot, release = p.takeSlot(ctx, r.tid)
		defer release()
	}
	if !hasSlot {
		p.crowded.extend(crowdedFor)
	}
	unlimited := hasSlot && p.opt.Timeout < 0
	if hasSlot && rest > 0 {
		err = r.try(ctx, rest)
	}
	if !hasSlot && p.waitsWhileHealthy() {
		err = r.tryWhileHealthy(ctx, rest, err)
	}
	for canKeepWaiting(ctx, err) && (unlimited || p.mustNotFail(r.Segment, r.tid, hasSlot)) {
		err = r.try(ctx, r.timeout)
	}
	return err
}

// tryWhileHealthy continues a read that has no slot for as long as the store serves other reads.
func (r *coldRead) tryWhileHealthy(ctx context.Context, rest time.Duration, err error) error {
	for slice := r.p.shortTimeout(); rest > 0 && canKeepWaiting(ctx, err) && r.p.store.responsive(time.Now()); rest -= slice {
		err = r.try(ctx, min(slice, rest))
	}
	return err
}

// try waits for the data for at most limit.
func (r *coldRead) try(ctx context.Context, limit time.Duration) error {
	wait, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := r.get(wait)
	switch {
	case err == nil || IsFinal(err):
		return err
	case wait.Err() != nil && ctx.Err() == nil:
		if cause := chunkcache.StoreError(err); cause != nil {
			return fmt.Errorf("%w after %v: %s at %d: %v", ErrUnavailable, limit, r.Object.Key, r.Off, cause)
		}
		return fmt.Errorf("%w after %v: %s at %d", ErrUnavailable, limit, r.Object.Key, r.Off)
	case ctx.Err() != nil:
		return err
	}
	return r.retry(wait, err)
}

// retry repeats a read after a store error until its deadline, because late data is better for a
// consumer than an early error.
func (r *coldRead) retry(wait context.Context, err error) error {
	for backoff := 50 * time.Millisecond; ; backoff = min(2*backoff, time.Second) {
		select {
		case <-wait.Done():
			return fmt.Errorf("%w: %w", ErrUnavailable, err)
		case <-time.After(backoff):
		}
		if err = r.get(wait); err == nil || IsFinal(err) {
			return err
		}
	}
}
