package coldread

import (
	"context"
	"time"
)

// Kafka serves a fetch in two steps, on threads that its producers and followers also need.
//
// In the lookup, one of a pool of request handlers reads a batch header or two. An error there reaches
// the consumer as UNKNOWN_SERVER_ERROR, which most clients treat as fatal. A lookup therefore waits
// for as long as the store responds, and its bytes are fetched ahead of everything else. Any longer
// wait needs a slot (lookup.go).
//
// In the send, a network thread reads the records. All connections of that thread would wait with it,
// so it gets EAGAIN (late.go), or else waits only briefly (send.go).

// headerPages is the number of pages that the kernel requests for a read of a batch header through the
// page cache, with its initial read-ahead.
const headerPages = 4

// mayBeHeader reports whether a READ may be for a batch header.
func (p *Policy) mayBeHeader(r Request) bool { return len(r.Buf) <= headerPages*p.pageSize }

// readsForFetches reports whether a thread may be reading for a Kafka client. That applies to every
// thread of a running broker, because Kafka completes a delayed fetch on a thread of another name. It
// also applies to an unknown thread.
func (p *Policy) readsForFetches(tid uint32) bool { return p.isKafka() && !p.readsOnce(tid) }

// fetchStep is the part of a client's fetch that a READ is for.
type fetchStep uint8

const (
	noStep         fetchStep = iota
	lookupStep               // a batch header, or a batch
	beforeSendStep           // the records, while the lookup that has its own bytes waits for them
	sendStep                 // the records, for a send that blocks its thread
	lateStep                 // the records, for a send that gets EAGAIN
	checkStep                // the records of a failed send, which Kafka 4.5 reads again to test the disk
)

// findStep returns what the READ of a thread with the given name is probably for.
func (r *coldRead) findStep(name string) fetchStep {
	p := r.p
	o := r.origin
	if !p.isKafka() || o.Queued {
		return noStep
	}

	switch rules := r.facts.rules; {
	case rules.ServesClients(name):
		return r.findServingStep()
	case rules.ChecksSends(name):
		return checkStep
	case r.facts.owner != otherProcess && p.mayBeHeader(r.Request) && p.readsForFetches(o.Thread):
		return lookupStep
	}
	return noStep
}

// findServingStep is findStep for a network thread or a request handler.
func (r *coldRead) findServingStep() fetchStep {
	p := r.p
	o := r.origin
	r.isClient = true
	v := p.servingVersion(o.Thread)
	p.threads.refresh(time.Now())

	var role role
	r.call, role = p.threads.inspect(o)
	isTLS := r.position.continuesTLS || (r.call.kind == tlsCall && role != requestHandler)
	isReadAhead := !r.call.readsFile() && !p.mayBeHeader(r.Request)
	if role != networkThread && !isTLS && !isReadAhead {
		if r.call.kind == lookupCall && role == idleHandler {
			p.threads.advance(o.Thread, requestHandler)
		}
		return lookupStep
	}

	triesAgain := r.call.kind == sendfileCall || v == since45
	if o.Direct && triesAgain {
		return lateStep
	}
	return sendStep
}

// serveLookup waits for the bytes of a lookup, and then for those of a send that would block its thread.
func (r *coldRead) serveLookup(ctx context.Context) error {
	if !r.cached {
		r.p.prefetchRound(r.origin.Thread, r.Request, r.isClient)
		if err := r.lookup(ctx); err != nil {
			return err
		}
	}

	// No send follows a read of a whole batch.
	if r.p.sendsBlock.Load() && r.span().isHeader() {
		r.awaitSend(ctx)
	}
	return nil
}

// servingThreads returns the threads with which the volume's brokers serve their clients.
func (p *Policy) servingThreads() (threads []uint32) {
	for _, broker := range p.startups.processes() {
		threads = append(threads, threadsOf(broker.pid, p.opt.Rules().ServesClients)...)
	}
	return threads
}
