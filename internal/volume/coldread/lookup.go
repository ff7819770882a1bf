package coldread

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

const (
	// handlerBudget is how long a request handler may wait for the records of sends. The lookups of one
	// fetch share that time, so that the fetch ends well within a client's request timeout.
	handlerBudget = 5 * time.Second
	// retryInterval is the shortest time between a failed send and the retry's send while the bandwidth
	// limit delays downloads. The cache reads ahead in the meantime, so failed sends stay rare.
	retryInterval = time.Second
)

// These errors are the causes that end a wait early.
var (
	errNoSlot       = fmt.Errorf("%w while the store does not deliver it and fetch.max_blocked reads are waiting", ErrUnavailable)
	errSenderWaits  = fmt.Errorf("%w while a network thread needs the same pages", ErrUnavailable)
	errHandlersWait = fmt.Errorf("%w while too many request handlers need the same pages", ErrUnavailable)
	errNoLookup     = errors.New("the READ does not belong to a lookup")
)

// storeResponds reports whether the store is delivering data to Kafka's readers. The store may be
// silent for 500 ms with the default settings. All request handlers can be waiting for that long when
// an outage begins, but a shorter time would mistake a latency of 300 ms for an outage.
func (p *Policy) storeResponds() bool { return p.opt.Cache.StoreResponds(p.shortTimeout() * 5 / 3) }

// lookup waits for the bytes of a READ that must not fail while the store responds, and then for the
// records that Kafka sends after them.
func (r *coldRead) lookup(ctx context.Context) error {
	a := &admission{r: r, inode: sync.OnceValue(r.Inode)}
	if !r.cached {
		err := r.awaitBytes(ctx, a)
		a.release()
		if err != nil {
			return err
		}
	}
	if !r.cached || r.call.kind == shortCall { // no send follows Policy.Wait or a read of a whole batch
		return nil
	}
	return r.awaitSend(ctx, a)
}

// awaitBytes waits for the bytes of the READ itself.
func (r *coldRead) awaitBytes(ctx context.Context, a *admission) error {
	p := r.p
	err := r.Segment.recentError(r.Off, len(r.Buf))
	if IsFinal(err) || (err != nil && !p.storeResponds()) {
		return err
	}
	r.isUrgent = true
	defer func() { r.isUrgent = false }()
	p.prefetchRound(r.tid, r.Request, r.isClient)
	if !p.storeResponds() && !a.hasSlot() {
		return r.try(ctx, minWait)
	}
	wait, stop := watch(ctx, samplePeriod, a.mayWaitForBytes)
	defer stop()
	short := min(p.shortTimeout(), r.timeout)
	err = r.try(wait, short) // notices if the request is being retried after an error
	if canKeepWaiting(wait, err) && r.timeout > short {
		err = r.try(wait, r.timeout-short)
	}
	for canKeepWaiting(wait, err) && p.opt.Timeout < 0 {
		err = r.try(wait, r.timeout)
	}
	err = causeOf(ctx, wait, err)
	if err != nil && ctx.Err() == nil && !errors.Is(err, errNoLookup) {
		r.Segment.recordFailure(r.Off, len(r.Buf), err)
	}
	return err
}

// isReadAheadOfLookup reports whether the kernel has extended a read of a batch header to a large READ.
// If that READ fails, the kernel requests only the header's page, or its folio.
func (r *coldRead) isReadAheadOfLookup(now time.Time) bool {
	failed := r.Segment.failedReadAhead.Load()
	repeated := failed.covers(r.Off, len(r.Buf), now) && int64(len(r.Buf)) < failed.size
	return !r.cached && !repeated && !r.p.mayBeHeader(r.Request) && r.call.size <= int64(r.p.pageSize)
}

// awaitReadAhead waits for such a READ only briefly, because a slow store needs seconds for it.
func (r *coldRead) awaitReadAhead(ctx context.Context) error {
	err := r.tryWithin(ctx, r.sendBudget(false, time.Now()))
	if canKeepWaiting(ctx, err) {
		return r.failReadAhead(err)
	}
	return err
}

// awaitSend waits for the records that are sent after a lookup, for as long as the request handler can
// be spared. Their download continues afterwards.
//
// If these records are damaged and their send has failed before, the lookup gets the error, because only
// its thread has the time to search for another copy.
func (r *coldRead) awaitSend(ctx context.Context, a *admission) error {
	p := r.p
	failed := r.Segment.failedSendAfter(r.Off, time.Now())
	size := r.sendSize(failed)
	if size <= 0 || !p.borrowSlot() {
		return nil
	}
	defer p.sendWaits.Add(-1)
	limit, end := p.budgets.begin(r.tid, min(handlerBudget, r.timeout))
	defer end()
	if limit == 0 {
		return nil
	}
	wait, stop := watch(ctx, samplePeriod, a.mayWaitForSend)
	defer stop()
	wait, cancel := context.WithTimeout(wait, limit)
	defer cancel()
	err := p.opt.Cache.Prefetch(wait, r.Object, r.Off, size)
	if err == nil && failed != nil && p.opt.Cache.Throttled() {
		sleepUntil(wait, failed.at.Add(retryInterval))
	}
	if failed != nil && IsFinal(err) {
		return err
	}
	return nil
}

// sendMayBeLate reports whether a READ of cached bytes may be a lookup that has to wait for its send.
func (p *Policy) sendMayBeLate(tid uint32, r Request) bool {
	// Every cached read comes here, so read the clock only if a send has failed.
	isRetry := r.Segment.failedSend.Load() != nil && r.Segment.failedSendAfter(r.Off, time.Now()) != nil
	late := isRetry || (p.mayBeHeader(r) && p.opt.Cache.Throttled())
	return late && p.threads.roleOf(tid) != networkThread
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
	case r.isClient && r.p.opt.Cache.Throttled():
		size = usualSend
	}
	return min(size, r.Object.Size-r.Off)
}

func sleepUntil(ctx context.Context, t time.Time) {
	select {
	case <-ctx.Done():
	case <-time.After(time.Until(t)):
	}
}

// admission applies the one rule for Kafka's request handlers. A handler may wait for the bytes of its
// lookup while the store responds. For any other wait it needs a slot, and its READ must not make
// other threads wait. A wait for the records of a send only borrows its slot, because it can end without
// an error. The methods are not safe for concurrent use.
type admission struct {
	r        *coldRead
	inode    func() uint64
	freeSlot func() // nil without a slot
}

// mayWaitForBytes returns an error if the lookup must fail.
func (a *admission) mayWaitForBytes(now time.Time) error {
	r := a.r
	if r.turnedOutNoLookup() {
		return errNoLookup
	}
	if r.p.storeResponds() && !r.fetchFailed.Load() {
		r.p.threads.noteShortage(now)
		return nil
	}
	if !a.hasSlot() {
		return errNoSlot
	}
	return r.blocksOthers(a.inode, now)
}

// mayWaitForSend returns an error if the lookup must be answered without the records of its send.
func (a *admission) mayWaitForSend(now time.Time) error {
	r := a.r
	if r.turnedOutNoLookup() {
		return errNoLookup
	}
	if !r.p.hasSlotsFor(r.p.sendWaits.Load()) {
		return errNoSlot
	}
	return r.blocksOthers(a.inode, now)
}

// turnedOutNoLookup inspects a thread again that was still running when its READ arrived, and reports
// whether the READ belongs to something other than a lookup.
func (r *coldRead) turnedOutNoLookup() bool {
	return r.isClient && r.call.kind == unknownCall && !r.inspect()
}

// hasSlot reports whether the read has a slot, and takes one if possible. A short read gets none unless
// its thread is known to be a request handler, because it may be the end of a send under TLS.
func (a *admission) hasSlot() bool {
	r := a.r
	if a.freeSlot == nil && (r.call.kind != shortCall || r.p.threads.roleOf(r.tid) == requestHandler) {
		a.freeSlot = r.p.takeSlot()
	}
	return a.freeSlot != nil
}

func (a *admission) release() {
	if a.freeSlot != nil {
		a.freeSlot()
	}
}

// blocksOthers returns an error if the pages of the READ block a network thread or too many request
// handlers.
func (r *coldRead) blocksOthers(inode func() uint64, now time.Time) error {
	q := r.p.threads.queuedBehind(inode, r.Off, len(r.Buf), now)
	switch {
	case q.senders > 0:
		return errSenderWaits
	case q.handlers > 0 && q.allHandlers > r.p.maxBlocked():
		return errHandlersWait
	}
	return nil
}
