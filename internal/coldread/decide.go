package coldread

import (
	"math"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
)

const (
	// noLimit is the limit of a read that may wait indefinitely.
	noLimit = time.Duration(math.MaxInt64)
	// unavailableAfter is how long the store may be silent before late sends fail, and reads without a slot
	// of a broker whose consumers mistake an error for the end of the data.
	unavailableAfter = 2 * time.Second
	// lateLimit is how long a send counts as late while the store delivers other data. Its barrier must be
	// there before its client gives up, after 30 s by default, and be renewed before it expires.
	lateLimit = retryWithin * 3 / 4
)

// facts are all that the decision about a read depends on.
type facts struct {
	rules      *layout.Broker // nil while the kind of broker is unknown
	timeout    time.Duration  // may be noLimit
	timeoutSet bool           // the user has chosen the timeout
	short      time.Duration

	// These fields describe the reading thread. They can change while the read waits.
	owner        owner
	startup      certainty // whether a broker's startup depends on the read
	neverRetries bool      // see layout.GivesUp
	brokerRuns   bool      // a broker of the volume is known and has not exited

	// These fields describe the READ.
	step           fetchStep
	queued         bool          // see Origin.Queued
	budget         time.Duration // what the thread has left of its budget for sends
	lateFor        time.Duration // how long the fetch that a lookup retries has already waited
	ringLimit      time.Duration // how long the thread's io_uring can spare its last worker, or 0
	lookupsTimeOut bool          // a lookup has recently timed out
}

// reader is a row of the table in the package comment.
type reader uint8

const (
	brokerReader     reader = iota // any other thread of the broker, or an unidentified thread
	sendReader                     // Kafka's send, if it blocks its thread
	lateReader                     // the goroutine that waits for a send that gets EAGAIN
	checkReader                    // Kafka's scheduler
	essentialReader                // a startup, or a thread that never retries
	startupReader                  // possibly a startup
	lookupReader                   // Kafka's lookup
	beforeSendReader               // Kafka's lookup, for the records of its send
	lastWorker                     // the last free worker of an io_uring
	programReader                  // another program
)

// priority is the rank of a read's downloads.
type priority uint8

const (
	normal priority = iota
	urgent          // ahead of all other downloads
	low             // behind the downloads for the broker's reads
)

// guard names the threads of the broker for which a waiting read watches, and to which it yields.
type guard uint8

const (
	noGuard     guard = iota
	guardLookup       // none, but the read notices a shortage of request handlers
	guardSlots        // the reads that need this one's borrowed slot
	guardRing         // the workers of the thread's io_uring
)

// plan says how a read waits. Its limits count from the beginning of the wait.
type plan struct {
	reader   reader
	priority priority
	guard    guard

	delivering time.Duration // the limit while the store delivers
	silent     time.Duration // the limit while it does not
	withSlot   time.Duration // replaces a limit that has expired if a slot is free; 0 takes no slot
	// silence is the time without data after which the store does not count as delivering.
	silence time.Duration
}

// decide returns the plan for a read. It implements the table in the package comment, and has no side
// effects.
func decide(f facts) plan {
	short := min(f.short, f.timeout)
	withoutSlot := short
	if f.rules != nil && f.rules.EmptyAfterError() {
		withoutSlot = f.timeout
	}

	switch {
	case f.step == sendStep:
		return plan{reader: sendReader, delivering: max(f.budget, minWait), silent: minWait, silence: kafkaSilence(f.short)}

	case f.step == lateStep:
		return plan{reader: lateReader, delivering: lateLimit, silent: minWait, silence: max(unavailableAfter, kafkaSilence(f.short))}

	case f.step == checkStep:
		return plan{reader: checkReader, delivering: short, silent: short}

	case f.step == beforeSendStep:
		return plan{reader: beforeSendReader, guard: guardSlots, delivering: f.budget, silent: f.budget}

	case f.neverRetries || f.startup == certain:
		// A startup occupies one worker of each ring, so only consumers can be in the way of the guard.
		return plan{reader: essentialReader, guard: f.guard(), delivering: noLimit, silent: noLimit}

	case f.owner == otherProcess:
		return programPlan(f)

	case f.startup == possible:
		return plan{
			reader:     startupReader,
			delivering: withoutSlot, silent: short, withSlot: noLimit, silence: unavailableAfter,
		}

	case f.queued && f.owner == unidentified && f.rules != nil && f.rules.ReadsOneByOne():
		return programPlan(f) // Kafka does not use O_DIRECT

	case f.step == lookupStep:
		withSlot := f.timeout - f.lateFor
		if f.lookupsTimeOut {
			withSlot = min(f.budget, f.timeout)
		}
		return plan{
			reader: lookupReader, priority: urgent, guard: guardLookup,
			delivering: f.timeout, silent: minWait, withSlot: withSlot, silence: kafkaSilence(f.short),
		}

	case f.ringLimit > 0:
		return plan{reader: lastWorker, delivering: f.ringLimit, silent: f.ringLimit}
	}

	return plan{
		reader: brokerReader, guard: f.guard(),
		delivering: withoutSlot, silent: short, withSlot: f.timeout, silence: unavailableAfter,
	}
}

// programPlan is the part of decide for a process that is not the broker.
func programPlan(f facts) plan {
	p := plan{reader: programReader, priority: low, delivering: noLimit, silent: f.timeout, silence: f.timeout}
	if f.timeoutSet {
		p.delivering = f.timeout
	}

	// Iggy reads its first segment before it opens any, and its program may have been renamed. While no
	// broker runs, no other reader needs the slots.
	if f.startup == possible && !f.brokerRuns {
		p.withSlot = noLimit
	}
	return p
}

// guard returns the threads that an ordinary read may block. A queued read occupies no worker.
func (f facts) guard() guard {
	if f.rules != nil && f.rules.UsesRing() && f.owner == brokerProcess && !f.queued {
		return guardRing
	}
	return noGuard
}

// mayBeEssential reports whether an error may cost the broker more than this read.
func (p plan) mayBeEssential() bool {
	return p.reader == essentialReader || p.reader == startupReader || (p.reader == programReader && p.withSlot > 0)
}

// kafkaSilence returns how long the store may be silent before it counts as unavailable for Kafka's
// clients. That is 500 ms with the default settings. All request handlers can be waiting for that long
// when an outage begins, but a shorter time would mistake a latency of 300 ms for an outage.
func kafkaSilence(short time.Duration) time.Duration { return short * 5 / 3 }
