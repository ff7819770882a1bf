package coldread

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/internal/clock"
)

// A send that must not get EAGAIN (late.go) blocks its network thread. That applies to TLS and to the
// conversion for old clients before Kafka 4.5, and to a READ through the page cache. Such a send waits
// only briefly. Its error closes the connection, and the lookup of the client's retry waits for the records.

// ErrSendDeferred is the error of a READ that makes a send fail although the store responds. That is
// flow control and no fault: the consumer reconnects, and its retry finds the data in the cache.
var ErrSendDeferred = errors.New("its records are still being downloaded")

// errSend is the error of a send whose data cannot come in time.
var errSend = errors.New("a send to a consumer has no data")

const (
	// sendCredit is the waiting time that a thread earns back for each MiB that it reads. A consumer
	// that is faster than a healthy store makes a network thread wait most of the time, but in short
	// intervals, between which other connections are served.
	sendCredit = 25 * time.Millisecond
	// largestSend is the size in bytes of the largest send for which a lookup waits. Kafka's
	// fetch.max.bytes is 55 MiB.
	largestSend = 64 << 20
	// usualSend is the size in bytes of a send with a consumer's default settings, and of the batch
	// before it.
	usualSend = 1<<20 + 64<<10
	// retryWithin is the time within which a client retries after a failed send.
	retryWithin = 20 * time.Second
	// handlerBudget is how long a request handler may wait for the records of sends. The lookups of one
	// fetch share that time, so that the fetch ends well within a client's request timeout.
	handlerBudget = 5 * time.Second
	// retryInterval is the shortest time between a failed send and the retry's send while the bandwidth
	// limit delays downloads. The cache reads ahead in the meantime, so failed sends stay rare.
	retryInterval = time.Second
)

// send waits for a READ that blocks a network thread, and fails it if the data is late.
func (r *coldRead) send(ctx context.Context) error {
	p := r.p
	if r.origin.Direct {
		p.sendsBlock.Store(true)
	}

	now := time.Now()
	earlier := r.earlierSend(now)
	err := r.waitWithin(ctx, r.sendBudget(earlier))
	if err == nil || ctx.Err() != nil {
		return err
	}

	r.Segment.failedSend.Store(&failure{span: r.span(), at: time.Now(), wasRetry: earlier != nil})
	if !IsFinal(err) && r.storeErr == nil && p.storeResponds(r.Object.Key) {
		return fmt.Errorf("%w because %w: %w", errSend, ErrSendDeferred, err)
	}
	return fmt.Errorf("%w: %w", errSend, err)
}

// waitWithin waits for the data for what the thread has left of a budget of the given size.
func (r *coldRead) waitWithin(ctx context.Context, budget time.Duration) error {
	left, end := r.p.budgets.begin(r.origin.Thread, budget)
	defer end()

	r.facts.budget = left
	return r.wait(ctx)
}

// sendBudget returns the size of a send's budget. A send does not wait for data that will not arrive
// soon. The first retry of a failed send gets twice the budget, so that both attempts together cover the
// latency of a slow store.
func (r *coldRead) sendBudget(earlier *failure) time.Duration {
	p := r.p
	switch {
	case p.opt.Cache.Throttled() || !p.storeResponds(r.Object.Key):
		return 0
	case earlier != nil && !earlier.wasRetry:
		return min(p.shortTimeout(), p.timeout())
	case earlier.covers(r.span(), time.Now()):
		return 0
	}
	return min(p.shortTimeout()/2, p.timeout())
}

// recentFailedSend returns the failed send that a client may still retry, or nil.
func (s *Segment) recentFailedSend(now time.Time) *failure {
	f := s.failedSend.Load()
	if f == nil || now.Sub(f.at) > retryWithin {
		return nil
	}
	return f
}

// failedSendAfter returns the send that a lookup at off may be retrying, or nil.
func (s *Segment) failedSendAfter(off int64, now time.Time) *failure {
	f := s.recentFailedSend(now)
	if f == nil || f.end() <= off || f.off-off > largestSend {
		return nil
	}
	return f
}

// earlierSend returns the recently failed send for whose remainder the READ is, or nil.
func (r *coldRead) earlierSend(now time.Time) *failure {
	f := r.Segment.recentFailedSend(now)
	if f == nil || !r.span().overlaps(span{f.off, usualSend}) {
		return nil
	}
	return f
}

// sendMayBeLate reports whether a lookup of cached bytes may have to wait for its send.
func (p *Policy) sendMayBeLate(r Request) bool {
	return p.sendsBlock.Load() && (r.Segment.failedSendAfter(r.Off, time.Now()) != nil || p.opt.Cache.Throttled())
}

// awaitSend waits for the records that are sent after a lookup, for as long as the request handler can
// be spared. Their download continues afterwards. The lookup has its own bytes, so it cannot fail.
func (r *coldRead) awaitSend(ctx context.Context) {
	p := r.p
	failed := r.Segment.failedSendAfter(r.Off, time.Now())
	size := r.sendSize(failed)
	if size <= 0 || !p.borrowSlot() {
		return
	}
	defer p.sendWaits.Add(-1)

	r.get = func(ctx context.Context) error {
		err := p.opt.Cache.Prefetch(ctx, r.Object, r.Off, size)
		if err == nil && failed != nil && p.opt.Cache.Throttled() {
			clock.Sleep(ctx, time.Until(failed.at.Add(retryInterval)))
		}
		return nil // a store error is not retried
	}
	r.facts.step = beforeSendStep
	_ = r.waitWithin(ctx, min(handlerBudget, p.timeout()))
}

// sendSize estimates how many bytes from the READ's offset the send needs that the cache may not have.
// For the retry of a failed send, the estimate is twice the amount that it transferred, so that a large
// fetch needs few retries.
func (r *coldRead) sendSize(failed *failure) int64 {
	size := r.pendingSend
	switch {
	case failed != nil:
		sent := max(0, failed.off-r.Off)
		size = min(sent+max(sent, usualSend), largestSend)
	case r.p.opt.Cache.Throttled():
		size = usualSend
	}
	return min(size, r.Object.Size-r.Off)
}
