package coldread

import (
	"context"
	"errors"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
)

// coldRead is a read that may have to wait for the store.
type coldRead struct {
	Request
	p      *Policy
	tid    uint32                      // the reading thread; 0 if unknown
	get    func(context.Context) error // the operation that the read waits for
	cached bool                        // Buf is filled

	facts facts
	plan  plan // the result of decide for facts
	waitState

	// These fields are for Kafka's lookups and sends.
	call        call   // the thread's system call, for a thread that serves clients
	isClient    bool   // the thread serves clients, and can be inspected
	pendingSend int64  // the result of Cache.Lookup
	ino         uint64 // caches the result of Inode
}

// run waits for as long as the reading thread is allowed to.
func (r *coldRead) run(ctx context.Context) error {
	p := r.p
	tid := r.tid
	backfill := r.Backfill
	r.Object.Cold = func() bool { return p.readsOnce(tid) || (backfill != nil && backfill()) }

	rules := p.opt.Rules()
	if p.AnyStarting() && rules != nil && rules.ReadsBeforeOpens() {
		p.startups.endIfConsuming(tid, r.Segment, time.Now())
	}

	r.facts.queued = isQueued(ctx)
	name := r.observe()
	r.facts.step = r.findStep(name)
	r.plan = decide(r.facts)

	switch {
	case r.plan.reader == lookupReader || r.plan.reader == sendReader:
		return r.serveFetch(ctx)
	case r.cached:
		return nil
	}
	return r.serveOther(ctx)
}

// observe updates the facts about the settings and the reading thread, and returns the thread's name.
func (r *coldRead) observe() (name string) {
	p := r.p
	f := &r.facts
	f.rules = p.opt.Rules()
	f.short = p.shortTimeout()
	f.timeoutSet = p.opt.Timeout != 0
	f.timeout = p.timeout()
	if p.opt.Timeout < 0 {
		f.timeout = noLimit
	}
	if r.tid == 0 {
		return ""
	}

	name = linux.ThreadName(r.tid)
	id := p.identify(r.tid, name)
	f.neverRetries = layout.GivesUp(name)
	f.owner = id.owner
	f.brokerRuns = id.brokerRuns
	f.startup = p.startupNeeds(r.Segment, r.tid, id)
	return name
}

// serveOther waits for a READ that is neither a lookup nor a send. If it was read-ahead for a lookup, the
// kernel requests the lookup's page again after an error.
func (r *coldRead) serveOther(ctx context.Context) error {
	p := r.p
	isProgram := r.plan.reader == programReader

	// The broker's reads fail sooner than a program's, so a program does not inherit their timeouts.
	if failed := r.Segment.recentFailure(r.Off, len(r.Buf)); failed != nil && !r.plan.mayBeEssential() {
		if !isProgram || failed.ofProgram || IsFinal(failed.err) {
			return failed.err
		}
	}

	r.Object.RandomAccess = r.tid != 0 && r.facts.owner != brokerProcess
	p.prefetchRound(r.tid, r.Request, false)

	if r.facts.startup == certain {
		defer p.startups.trackWait(r.tid, time.Now())()
	}
	if r.plan.guard == guardRing {
		r.ring = ringOf(r.tid)
		limit, done := p.workers.wait(r.ring, r.tid, r.Segment, p.maxBlocked(), time.Now())
		defer done()
		r.facts.ringLimit = limit
	}

	// The slots do not limit the number of these READs.
	if isProgram || (r.facts.queued && r.plan.reader == brokerReader) {
		r.place = p.Backlog.join(r.isReadAhead())
		defer r.place.Leave()
		if r.place.IsExcess() {
			return r.explain(ErrBacklog)
		}
	}

	err := r.wait(ctx)
	if err != nil && ctx.Err() == nil && !errors.Is(err, ErrBacklog) {
		// A READ that has yielded some pages says nothing about the next one for other pages.
		yielded := errors.Is(err, errSenderWaits) || errors.Is(err, errHandlersWait)
		r.Segment.recordFailure(r.tid, r.Off, len(r.Buf), err, isProgram && !yielded)
	}
	return err
}

// isReadAhead reports whether the kernel hides an error of the READ, and requests its pages again.
func (r *coldRead) isReadAhead() bool {
	return !r.facts.queued && len(r.Buf) > r.p.pageSize && !r.mayBeFailedFolio()
}

// getBytes fills the buffer.
func (r *coldRead) getBytes(ctx context.Context) (err error) {
	if r.plan.priority == urgent {
		// A second attempt finds the send already planned, and resets pendingSend. That is intended:
		// a store that is slow with a header would hold the handler for seconds with the send.
		r.pendingSend, err = r.p.opt.Cache.Lookup(ctx, r.Object, r.Buf, r.Off)
	} else {
		err = r.p.readOrBorrow(ctx, r.Request)
	}
	if err != nil {
		return err
	}

	r.cached = true
	r.Segment.served.Store(time.Now().UnixNano())
	return nil
}
