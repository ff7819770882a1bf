package coldread

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// ErrReadAhead is the error of a read-ahead READ that could wait no longer. The reader does not see
// the error, because the kernel requests each page again when it is needed.
var ErrReadAhead = errors.New("read-ahead was canceled")

// ErrSendDeferred is the error of a READ that makes a send fail although the store responds. That is
// flow control and no fault: the consumer reconnects, and its retry finds the data in the cache.
var ErrSendDeferred = errors.New("its records are still being downloaded")

// errSend is the error of a READ that makes a send fail.
var errSend = errors.New("a send to a consumer was aborted")

const (
	// sendCredit is the waiting time that a thread earns back for each MiB that it reads. A consumer
	// that is faster than a healthy store makes a network thread wait most of the time, but in short
	// intervals, between which other connections are served.
	sendCredit = 25 * time.Millisecond
	// largestSend is the size in bytes of the largest send for which a lookup waits. Kafka's
	// fetch.max.bytes is 55 MiB.
	largestSend = 64 << 20
	// usualSend is the size in bytes of a send with a consumer's default settings, including the
	// adjacent batches that share its first and last page.
	usualSend = 1<<20 + 64<<10
	// retryWithin is the time within which a client retries after a failed send.
	retryWithin = 20 * time.Second
)

// sendTimeout returns the budget of a network thread.
func (p *Policy) sendTimeout() time.Duration { return min(p.shortTimeout()/2, p.timeout()) }

// send waits for a READ of a network thread, or for read-ahead, and fails it if the data is late.
func (r *coldRead) send(ctx context.Context) error {
	if r.cached {
		return nil
	}
	p := r.p
	began := time.Now()
	if failed := r.Segment.recentFailure(r.Off, len(r.Buf)); failed != nil && IsFinal(failed.err) {
		r.recoverFile(0, 0)
		return failed.err
	}

	// The kernel repeats a failed read-ahead at once, and those bytes have used up their time.
	repeated := r.Segment.failedReadAhead.Load().covers(r.Off, len(r.Buf), began)
	r.facts.sendsFail = r.Segment.recentFailedSend(began) != nil
	err := r.waitWithin(ctx, r.sendBudget(repeated, began))
	if IsFinal(err) {
		r.Segment.recordFailure(r.tid, r.Off, len(r.Buf), err, false)
		r.prepareRetry(err)
	}
	if !errors.Is(err, ErrUnavailable) {
		return err
	}

	if !repeated && len(r.Buf) > p.pageSize && !r.mayBeFailedFolio() {
		return r.failReadAhead(err)
	}
	r.prepareRetry(err)
	if p.storeResponds() && !r.fetchFailed.Load() {
		return fmt.Errorf("%w because %w: %w", errSend, ErrSendDeferred, err)
	}
	return fmt.Errorf("%w: %w", errSend, err)
}

func (r *coldRead) failure(err error) *failure {
	now := time.Now()
	return &failure{off: r.Off, size: int64(len(r.Buf)), at: now, err: err, wasRetry: r.earlierSend(now) != nil}
}

// failReadAhead records that a read-ahead has timed out with err, and returns the error of its READ.
func (r *coldRead) failReadAhead(err error) error {
	r.Segment.failedReadAhead.Store(r.failure(err))
	r.Segment.emptyPages.add(r.Off, len(r.Buf))
	return fmt.Errorf("%w: %w", ErrReadAhead, err)
}

// resumeReadAhead is called after a successful READ of one page. A failed read-ahead leaves empty pages
// in the page cache, which the kernel requests one by one. A send of 1 MiB then waits 256 times behind
// all other requests, which can take half a minute on a busy mount, and no budget sees that time. Once
// the empty pages are dropped, the kernel requests them together again.
func (p *Policy) resumeReadAhead(tid uint32, r Request) {
	empty, found := r.Segment.emptyPages.find(r.Off, len(r.Buf))
	if !found {
		return
	}

	read := &coldRead{Request: r, p: p, tid: tid}
	next := r.Off + int64(len(r.Buf))
	if p.ServesClients(tid) && read.recoverFile(next, empty.end-next) {
		r.Segment.emptyPages.remove(empty)
	}
}

// prepareRetry records a failed send, and drops its pages from the page cache. The lookup of the
// consumer's retry then reaches tierfs, and can wait for the records or find another copy of them.
func (r *coldRead) prepareRetry(err error) {
	r.Segment.failedSend.Store(r.failure(err))
	from := max(0, r.Off-largestSend)
	r.recoverFile(from, r.Off+2*usualSend-from)
}

// waitWithin waits for the data for what the thread has left of a budget of the given size.
func (r *coldRead) waitWithin(ctx context.Context, budget time.Duration) error {
	left, end := r.p.budgets.begin(r.tid, budget)
	defer end()

	r.facts.budget = left
	return r.wait(ctx)
}

// sendBudget returns the size of a send's budget. A send does not wait for data that will not arrive
// soon. The first retry of a failed send gets twice the budget, so that both attempts together cover the
// latency of a slow store. Further retries do not, because the sends of other network threads wait behind
// theirs.
func (r *coldRead) sendBudget(repeated bool, now time.Time) time.Duration {
	p := r.p
	earlier := r.earlierSend(now)
	switch {
	case p.opt.Cache.Throttled() || !p.storeResponds():
		return 0
	case earlier != nil && !earlier.wasRetry:
		return min(p.shortTimeout(), p.timeout())
	case repeated || earlier.covers(r.Off, len(r.Buf), now):
		return 0
	}
	return p.sendTimeout()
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
	if f == nil || f.off+f.size <= off || f.off-off > largestSend {
		return nil
	}
	return f
}

// earlierSend returns the recently failed send for whose remainder the READ is, or nil.
func (r *coldRead) earlierSend(now time.Time) *failure {
	f := r.Segment.recentFailedSend(now)
	if f == nil || r.Off >= f.off+usualSend || r.Off+int64(len(r.Buf)) <= f.off {
		return nil
	}
	return f
}
