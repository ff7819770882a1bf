package coldread

import (
	"context"
	"errors"
	"time"
)

// storeResponds reports whether the store is delivering data to Kafka's readers of an object.
func (p *Policy) storeResponds(key string) bool {
	return p.opt.Cache.StoreResponds(key, kafkaSilence(p.shortTimeout()))
}

// lookup waits for the bytes of a READ that must not fail while the store responds.
func (r *coldRead) lookup(ctx context.Context) error {
	p := r.p
	tid := r.origin.Thread
	r.facts.lookupsTimeOut = time.Since(time.Unix(0, p.timedOut.Load())) < retryWithin
	if failed := r.Segment.recentFailure(r.span()); failed != nil {
		repeatsAfterProbe := failed.tid == tid && p.Probes(r.origin.File)
		if IsFinal(failed.err) || repeatsAfterProbe {
			return failed.err
		}

		// A client retries on another handler and without a backoff. A brief wait in a free slot slows that
		// loop down. Any other wait would delay the requests that are queued behind it.
		waitsBriefly := r.facts.lookupsTimeOut && failed.tid != tid && p.hasSlotsFor(1)
		if !waitsBriefly && !p.storeResponds(r.Object.Key) {
			return failed.err
		}
	}

	if r.isClient {
		p.threads.waiting.Add(1)
		defer p.threads.waiting.Add(-1)
	}
	err := r.waitUnlessTimedOut(ctx)
	if err != nil && ctx.Err() == nil {
		r.Segment.recordFailure(tid, r.span(), err, false)
	}
	return err
}

// waitUnlessTimedOut waits for a lookup. While lookups keep timing out, a slot extends the wait only within the
// thread's budget. A fetch would otherwise wait for the timeout in each of its cold partitions. That stalls its
// local partitions, and a share group loses a delivery whenever its client gives up on the fetch.
func (r *coldRead) waitUnlessTimedOut(ctx context.Context) (err error) {
	if r.facts.lookupsTimeOut {
		err = r.waitWithin(ctx, r.facts.short)
	} else {
		err = r.wait(ctx)
	}

	timedOut := r.facts.lookupsTimeOut || time.Since(r.began) >= r.facts.timeout-r.facts.lateFor
	if timedOut && errors.Is(err, ErrUnavailable) {
		r.p.timedOut.Store(time.Now().UnixNano())
	}
	return err
}
