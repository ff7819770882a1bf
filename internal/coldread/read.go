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
	origin Origin
	get    func(context.Context) error // the operation that the read waits for
	cached bool                        // Buf is filled

	facts facts
	plan  plan // the result of decide for facts
	waitState

	// These fields are for Kafka's lookups and sends.
	position    position
	call        call  // the thread's system call, for a thread that serves clients
	isClient    bool  // the thread serves clients
	pendingSend int64 // the result of Cache.Lookup
}

// run waits for as long as the reading thread is allowed to.
func (r *coldRead) run(ctx context.Context) error {
	r.classify()

	var err error
	switch reader := r.plan.reader; {
	case reader == lookupReader:
		err = r.serveLookup(ctx)
	case r.cached:
		return nil
	case reader == lateReader:
		return r.sendLater()
	case reader == sendReader:
		err = r.send(ctx)
	default:
		return r.serveOther(ctx)
	}

	if err != nil && ctx.Err() == nil && r.origin.Direct {
		r.failed(r.span(), err)
	}
	return err
}

// classify sets the facts and the plan.
func (r *coldRead) classify() {
	p := r.p
	tid := r.origin.Thread
	backfill := r.Backfill
	r.Object.Cold = func() bool { return p.readsOnce(tid) || (backfill != nil && backfill()) }

	r.facts.queued = r.origin.Queued
	name := r.observe()
	r.facts.step = r.findStep(name)
	r.plan = decide(r.facts)
	r.Object.ReadsAll = r.facts.startup == certain && r.facts.rules.ReadsAllAtStartup()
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
	if r.origin.Thread == 0 {
		return ""
	}

	name = linux.ThreadName(r.origin.Thread)
	id := p.identify(r.origin.Thread, name)
	f.neverRetries = layout.GivesUp(name)
	f.owner = id.owner
	f.brokerRuns = id.brokerRuns
	f.startup = p.startupNeeds(r.origin.Thread, id)
	return name
}

// serveOther waits for a READ that is neither a lookup nor a send.
func (r *coldRead) serveOther(ctx context.Context) error {
	p := r.p
	isProgram := r.plan.reader == programReader

	// The broker's reads fail sooner than a program's, so a program does not inherit their timeouts.
	if failed := r.Segment.recentFailure(r.span()); failed != nil && !r.plan.mayBeEssential() {
		if !isProgram || failed.ofProgram || IsFinal(failed.err) {
			return failed.err
		}
	}

	r.Object.RandomAccess = r.origin.Thread != 0 && r.facts.owner != brokerProcess
	p.prefetchRound(r.origin.Thread, r.Request, false)

	if r.facts.startup == certain {
		defer p.startups.trackWait(r.origin.Thread, time.Now())()
	}
	if r.plan.guard == guardRing {
		r.ring = ringOf(r.origin.Thread)
		limit, done := p.workers.wait(r.ring, r.origin.Thread, r.Segment, p.maxBlocked(), time.Now())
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
		r.Segment.recordFailure(r.origin.Thread, r.span(), err, isProgram)
	}
	return err
}

// isReadAhead reports whether the kernel hides an error of the READ, and requests its pages again.
func (r *coldRead) isReadAhead() bool {
	return !r.origin.Direct && len(r.Buf) > r.p.pageSize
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
