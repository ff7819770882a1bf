package coldread

import (
	"context"
	"errors"
	"time"

	"github.com/tierfs/tierfs/internal/clock"
)

const (
	// handlerBudget is how long a request handler may wait for the records of sends. The lookups of one
	// fetch share that time, so that the fetch ends well within a client's request timeout.
	handlerBudget = 5 * time.Second
	// retryInterval is the shortest time between a failed send and the retry's send while the bandwidth
	// limit delays downloads. The cache reads ahead in the meantime, so failed sends stay rare.
	retryInterval = time.Second
)

// errNoLookup ends the wait of a READ that was mistaken for a lookup.
var errNoLookup = errors.New("the READ does not belong to a lookup")

// storeResponds reports whether the store is delivering data to Kafka's readers.
func (p *Policy) storeResponds() bool {
	return p.opt.Cache.StoreResponds(kafkaSilence(p.shortTimeout()))
}

// lookup waits for the bytes of a READ that must not fail while the store responds, and then for the
// records that Kafka sends after them.
func (r *coldRead) lookup(ctx context.Context) error {
	if !r.cached {
		if err := r.awaitBytes(ctx); err != nil {
			return err
		}
	}
	if !r.cached || r.call.kind == shortCall { // no send follows Policy.Wait or a read of a whole batch
		return nil
	}
	return r.awaitSend(ctx)
}

// awaitBytes waits for the bytes of the READ itself.
func (r *coldRead) awaitBytes(ctx context.Context) error {
	r.facts.lookupsTimeOut = time.Since(time.Unix(0, r.p.timedOut.Load())) < retryWithin
	if failed := r.Segment.recentFailure(r.Off, len(r.Buf)); failed != nil {
		if IsFinal(failed.err) {
			return failed.err
		}

		// A client retries on another handler and without a backoff. A brief wait slows that loop down.
		waitsBriefly := r.facts.lookupsTimeOut && failed.tid != r.tid
		if !waitsBriefly && !r.p.storeResponds() {
			return failed.err
		}
	}

	r.p.prefetchRound(r.tid, r.Request, r.isClient)
	err := r.waitUnlessTimedOut(ctx)
	if err != nil && ctx.Err() == nil && !errors.Is(err, errNoLookup) {
		r.Segment.recordFailure(r.tid, r.Off, len(r.Buf), err, false)
	}
	return err
}

// waitUnlessTimedOut waits for a lookup. While lookups keep timing out, a slot extends the wait only within the
// thread's budget. A fetch would otherwise wait for the timeout in each of its cold partitions. That stalls its
// local partitions, and a share group loses a delivery whenever its client gives up on the fetch.
func (r *coldRead) waitUnlessTimedOut(ctx context.Context) (err error) {
	began := time.Now()
	if r.facts.lookupsTimeOut {
		err = r.waitWithin(ctx, r.facts.short)
	} else {
		err = r.wait(ctx)
	}

	timedOut := r.facts.lookupsTimeOut || time.Since(began) >= r.facts.timeout
	if timedOut && errors.Is(err, ErrUnavailable) {
		r.p.timedOut.Store(time.Now().UnixNano())
	}
	return err
}

// lookupYields returns an error if a lookup must end before its limit. While the store delivers, the
// threads that wait for the lookup's pages would wait no less for a READ of their own.
func (r *coldRead) lookupYields(now time.Time) error {
	if r.turnedOutNoLookup() {
		return errNoLookup
	}
	if r.storeDelivers() {
		r.p.threads.noteShortage(now)
		return nil
	}
	return r.queue(now).blocked(r.p.maxBlocked())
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
	err := r.waitWithin(ctx, r.sendBudget(false, time.Now()))
	if errors.Is(err, ErrUnavailable) {
		return r.failReadAhead(err)
	}
	return err
}

// awaitSend waits for the records that are sent after a lookup, for as long as the request handler can
// be spared. Their download continues afterwards.
//
// If these records are damaged and their send has failed before, the lookup gets the error, because only
// its thread has the time to search for another copy.
func (r *coldRead) awaitSend(ctx context.Context) error {
	p := r.p
	failed := r.Segment.failedSendAfter(r.Off, time.Now())
	size := r.sendSize(failed)
	if size <= 0 || !p.borrowSlot() {
		return nil
	}
	defer p.sendWaits.Add(-1)

	// The lookup has its own bytes, so a store error is not retried, and a timeout is no failure.
	var fetchErr error
	r.get = func(ctx context.Context) error {
		fetchErr = r.getSend(ctx, size, failed)
		return nil
	}
	r.facts.step = beforeSendStep
	_ = r.waitWithin(ctx, min(handlerBudget, p.timeout()))

	if failed != nil && IsFinal(fetchErr) {
		return fetchErr
	}
	return nil
}

// getSend downloads size bytes from the READ's offset into the cache. failed is the send that the
// client is retrying, or nil.
func (r *coldRead) getSend(ctx context.Context, size int64, failed *failure) error {
	cache := r.p.opt.Cache
	if err := cache.Prefetch(ctx, r.Object, r.Off, size); err != nil {
		return err
	}

	if failed != nil && cache.Throttled() {
		clock.Sleep(ctx, time.Until(failed.at.Add(retryInterval)))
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

// beforeSendYields returns an error if the lookup must be answered without the records of its send.
// The wait only borrows its slot, because it can end without an error.
func (r *coldRead) beforeSendYields(now time.Time) error {
	if r.turnedOutNoLookup() {
		return errNoLookup
	}
	if !r.p.hasSlotsFor(r.p.sendWaits.Load()) {
		return errNoSlot
	}
	return r.queue(now).blocked(r.p.maxBlocked())
}

// turnedOutNoLookup inspects a thread again that was still running when its READ arrived, and reports
// whether the READ belongs to something other than a lookup.
func (r *coldRead) turnedOutNoLookup() bool {
	return r.isClient && r.call.kind == unknownCall && !r.inspect()
}
