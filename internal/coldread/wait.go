package coldread

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/clock"
)

// checkPeriod is the longest time between two checks of a waiting read.
const checkPeriod = 250 * time.Millisecond

// These errors are the causes that end an attempt.
var (
	errDecideAgain = errors.New("the read needs a new decision")
	errNoSlot      = fmt.Errorf("%w while fetch.max_blocked reads are waiting", ErrUnavailable)
)

// waitState is the state of a read's wait. During an attempt, the reader's goroutine owns storeErr and
// firstFailure, and the checks own the other fields that are not atomic.
type waitState struct {
	began    time.Time
	review   time.Duration // how long after began the next decision is due
	freeSlot func()        // nil without a slot
	place    *Place        // nil unless the read counts towards the backlog
	ring     uint32        // the thread that owns the reader's io_uring

	storeErr     error // the store's last error for this read
	firstFailure time.Time
	fetchFailed  atomic.Bool  // the store has returned an error for this read
	failingFor   atomic.Int64 // the nanoseconds between the first and the last such error
}

// wait waits for the data for as long as the read's plan allows. It decides again after each limit,
// because a startup can begin or end.
func (r *coldRead) wait(ctx context.Context) error {
	defer r.releaseSlot()
	r.began = time.Now()
	r.plan = decide(r.facts)

	for waited := time.Duration(0); ; waited = time.Since(r.began) {
		limit := r.limit(waited)
		if waited >= limit {
			return r.explain(r.expired(limit))
		}

		r.Object.LowPriority = r.plan.priority == low
		r.review = r.nextReview(waited)
		attempt, stop := watch(ctx, r.nextCheck(waited, limit), r.check)
		err := r.fetch(attempt)
		stop()

		switch cause := context.Cause(attempt); {
		case err == nil || IsFinal(err):
			return err
		case ctx.Err() != nil:
			return ctx.Err()
		case !errors.Is(cause, errDecideAgain):
			return r.explain(cause)
		}

		r.observe()
		r.plan = decide(r.facts)
	}
}

// check is called during an attempt. It returns the time until the next check, or the cause that ends
// the attempt.
func (r *coldRead) check(now time.Time) (next time.Duration, cause error) {
	if r.place != nil && r.place.IsExcess() {
		return 0, ErrBacklog
	}
	if err := r.mustYield(now); err != nil {
		return 0, err
	}

	waited := now.Sub(r.began)
	limit := r.limit(waited)
	if waited >= min(limit, r.review) {
		return 0, errDecideAgain
	}
	return r.nextCheck(waited, limit), nil
}

// limit returns the limit that applies now. It takes a slot if the read needs one to continue.
func (r *coldRead) limit(waited time.Duration) time.Duration {
	limit := r.plan.delivering
	if r.plan.silent != limit && !r.storeDelivers() {
		limit = r.plan.silent
	}

	needsSlot := waited >= limit && r.plan.withSlot > limit
	if needsSlot && r.hasSlot() {
		return r.plan.withSlot
	}
	return limit
}

// storeDelivers reports whether the store is delivering data, even if only to other readers. That does
// not help a read whose own requests keep failing. A lookup cannot afford even one failure.
func (r *coldRead) storeDelivers() bool {
	keepsFailing := time.Duration(r.failingFor.Load()) >= r.plan.silence
	if r.fetchFailed.Load() && (keepsFailing || r.plan.reader == lookupReader) {
		return false
	}
	return r.p.opt.Cache.StoreResponds(r.Object.Key, r.plan.silence)
}

// nextReview returns when to decide again although no limit has expired: after the short timeout, and
// after each timeout. The cache reports the errors of a running download only when an attempt ends.
// However, a new attempt queues behind all others, so a read of low priority is never interrupted.
// Neither is a lookup's wait for its send, which has only one attempt.
func (r *coldRead) nextReview(waited time.Duration) time.Duration {
	timeout := r.p.timeout()
	switch {
	case r.plan.priority == low, r.plan.reader == beforeSendReader:
		return noLimit
	case waited < r.facts.short:
		return r.facts.short
	}
	return waited.Truncate(timeout) + timeout
}

// nextCheck returns the time until the next check.
func (r *coldRead) nextCheck(waited, limit time.Duration) time.Duration {
	period := samplePeriod
	switch r.plan.guard {
	case noGuard:
		period = checkPeriod
	case guardRing:
		period = slowResponse
	}
	return min(period, limit-waited, r.review-waited)
}

// mustYield returns an error if the read blocks the threads that its plan guards.
func (r *coldRead) mustYield(now time.Time) error {
	switch r.plan.guard {
	case guardLookup:
		if r.storeDelivers() {
			r.p.threads.noteShortage(now)
		}
	case guardSlots:
		if !r.p.hasSlotsFor(r.p.sendWaits.Load()) {
			return errNoSlot
		}
	case guardRing:
		isSlow := now.Sub(r.began) >= slowResponse
		if isSlow && r.p.workers.mustYield(r.ring, r.maxWorkers(), now) {
			return errNoWorker
		}
	}
	return nil
}

// maxWorkers returns how many workers of its ring may wait. A low setting does not fail a startup.
func (r *coldRead) maxWorkers() int {
	if r.plan.reader == essentialReader {
		return max(r.p.maxBlocked(), r.p.opt.Rules().MaxBlocked(runtime.NumCPU()))
	}
	return r.p.maxBlocked()
}

// fetch calls get until it succeeds, fails for good, or ctx is done. It repeats the call after a store
// error, because late data is better for a consumer than an early error.
func (r *coldRead) fetch(ctx context.Context) error {
	for n := 0; ; n++ {
		err := r.get(ctx)
		if err == nil || IsFinal(err) {
			return err
		}

		if ctx.Err() != nil {
			// The download is still being retried, so its error must not decide the kind of the read's.
			if cause := chunkcache.StoreError(err); cause != nil {
				r.noteFailure(errors.New(cause.Error()))
			}
			return err
		}

		r.noteFailure(err)
		if !clock.Sleep(ctx, clock.Backoff(50*time.Millisecond, time.Second, n)) {
			return err
		}
	}
}

func (r *coldRead) noteFailure(err error) {
	if r.storeErr == nil {
		r.firstFailure = time.Now()
	}
	r.storeErr = err
	r.failingFor.Store(int64(time.Since(r.firstFailure)))
	r.fetchFailed.Store(true)
}

// expired returns the cause for a read that has reached its limit.
func (r *coldRead) expired(limit time.Duration) error {
	if r.plan.withSlot > limit {
		return errNoSlot
	}
	return fmt.Errorf("%w after %v", ErrUnavailable, limit)
}

// explain returns the error of a read that ends for the given cause.
func (r *coldRead) explain(cause error) error {
	err := fmt.Errorf("%w: %s at %d", cause, r.Object.Key, r.Off)
	switch {
	case cause == ErrBacklog && r.isReadAhead():
		return fmt.Errorf("%w: %w", ErrReadAhead, err)
	case r.storeErr != nil:
		return fmt.Errorf("%w: %w", err, r.storeErr)
	case cause == errNoSlot && r.p.storeResponds(r.Object.Key):
		return fmt.Errorf("%w: %w", ErrBusy, err)
	case r.plan.reader == programReader && r.p.opt.Cache.Throttled() && r.storeDelivers():
		return fmt.Errorf("%w: %w", ErrBandwidth, err)
	}
	return err
}

// watch returns a context that is canceled when check returns an error, which becomes the context's
// cause. check is called after the time first, and then after the time that it has returned. The caller
// must call stop, which waits for a running check.
func watch(ctx context.Context, first time.Duration, check func(now time.Time) (time.Duration, error)) (_ context.Context, stop func()) {
	watched, end := context.WithCancelCause(ctx)
	var checking sync.Mutex // guards timer
	var timer *time.Timer

	checking.Lock()
	defer checking.Unlock()
	timer = time.AfterFunc(first, func() {
		checking.Lock()
		defer checking.Unlock()
		if watched.Err() != nil {
			return
		}

		next, err := check(time.Now())
		if err != nil {
			end(err)
			return
		}
		timer.Reset(next)
	})

	return watched, func() {
		end(nil)
		checking.Lock()
		defer checking.Unlock()
		timer.Stop()
	}
}
