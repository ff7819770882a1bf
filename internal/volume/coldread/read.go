package coldread

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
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

	// These fields are for Kafka's lookups and sends.
	call        call        // the thread's system call, for a thread that serves clients
	isClient    bool        // the read is a lookup on a thread that serves clients
	isUrgent    bool        // the bytes are fetched with Cache.Lookup
	pendingSend int64       // the result of Cache.Lookup
	fetchFailed atomic.Bool // the store has returned an error for this read
}

// getBytes fills the buffer.
func (r *coldRead) getBytes(ctx context.Context) (err error) {
	if r.isUrgent {
		// A second attempt finds the send already planned, and resets pendingSend. That is intended:
		// a store that is slow with a header would hold the handler for seconds with the send.
		r.pendingSend, err = r.p.opt.Cache.Lookup(ctx, r.Object, r.Buf, r.Off)
	} else {
		err = r.p.opt.Cache.ReadAt(ctx, r.Object, r.Buf, r.Off)
	}
	if err != nil {
		return err
	}
	r.cached = true
	r.Segment.served.Store(time.Now().UnixNano())
	return nil
}

// run waits for as long as the reading thread is allowed to.
func (r *coldRead) run(ctx context.Context) error {
	p := r.p
	tid := r.tid
	backfill := r.Backfill
	r.Object.Cold = func() bool { return p.readsOnce(tid) || (backfill != nil && backfill()) }
	serves, isLookup := r.forClient()
	if serves && !(isLookup && p.mustNotFail(r.Segment, tid, true)) {
		return r.serveClient(ctx, isLookup)
	}
	if r.cached {
		return nil
	}
	if p.mayBeHeader(r.Request) && p.readsForFetches(tid) && !isQueued(ctx) && !neverRetries(tid) {
		return r.lookup(ctx)
	}
	return r.serveOther(ctx)
}

// serveOther waits for a READ that is neither a lookup nor a send. If it was read-ahead for a lookup, the
// kernel requests the lookup's page again after an error.
func (r *coldRead) serveOther(ctx context.Context) error {
	p := r.p
	tid := r.tid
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
	maxWaiting := p.maxWorkers()
	if maxWaiting > 0 && tid != 0 && !isQueued(ctx) && !p.mustNotFail(r.Segment, tid, true) {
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

// yieldCheck returns a check that fails once another program's READ has blocked Kafka's threads for as
// long as they would have waited themselves. began is when the READ began to wait.
func (r *coldRead) yieldCheck(began time.Time) func(now time.Time) error {
	inode := sync.OnceValue(r.Inode)
	return func(now time.Time) error {
		err := r.blocksOthers(inode, now)
		limit := r.p.shortTimeout()
		if errors.Is(err, errSenderWaits) {
			limit = r.p.sendTimeout()
		}
		if now.Sub(began) < limit {
			return nil
		}
		return err
	}
}

// wait waits for the short timeout, and then for longer if that is allowed. ctx is the reader's
// context. wait is derived from ctx, and is canceled when the read must yield to other threads.
func (r *coldRead) wait(ctx, wait context.Context) error {
	short := min(r.p.shortTimeout(), r.timeout)
	err := r.try(wait, short)
	if canKeepWaiting(wait, err) {
		err = r.block(wait, r.timeout-short, err)
	}
	err = causeOf(ctx, wait, err)
	if err != nil && ctx.Err() == nil {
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

// block continues a read that exceeded the short timeout and would otherwise fail with err. The
// read waits for the duration rest if it gets a slot, and indefinitely if it must not fail or the
// settings say so.
func (r *coldRead) block(ctx context.Context, rest time.Duration, err error) error {
	p := r.p
	if p.mustBeStartup(r.Segment, r.tid) {
		defer p.startups.trackWait(r.tid, time.Now())()
	}
	free := r.takeSlot(ctx)
	hasSlot := free != nil
	if hasSlot {
		defer free()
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

// takeSlot is like Policy.takeSlot. A thread on which no client waits needs no slot.
func (r *coldRead) takeSlot(ctx context.Context) (free func()) {
	switch {
	case neverRetries(r.tid):
		return func() {}
	case isQueued(ctx):
		return r.p.shareSlot(r.tid)
	}
	return r.p.takeSlot()
}

// tryWhileHealthy continues a read that has no slot for as long as the store responds.
func (r *coldRead) tryWhileHealthy(ctx context.Context, rest time.Duration, err error) error {
	slice := r.p.shortTimeout()
	for rest > 0 && canKeepWaiting(ctx, err) && r.p.opt.Cache.StoreResponds(unavailableAfter) {
		err = r.try(ctx, min(slice, rest))
		rest -= slice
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
			r.fetchFailed.Store(true)
			return fmt.Errorf("%w after %v: %s at %d: %v", ErrUnavailable, limit, r.Object.Key, r.Off, cause)
		}
		return fmt.Errorf("%w after %v: %s at %d", ErrUnavailable, limit, r.Object.Key, r.Off)
	case ctx.Err() != nil:
		return err
	}
	r.fetchFailed.Store(true)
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
