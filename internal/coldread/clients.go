package coldread

import (
	"context"
	"errors"
	"time"

	"github.com/tierfs/tierfs/metrics/alert"
)

// Kafka serves a fetch in two steps, on threads that its producers and followers also need.
//
// In the lookup, one of a pool of request handlers reads a batch header or two. An error there reaches
// the consumer as UNKNOWN_SERVER_ERROR, which most clients treat as fatal. A lookup therefore waits
// for as long as the store responds, and its few pages are fetched ahead of everything else. Any
// longer wait needs a slot (lookup.go).
//
// In the send, a network thread reads the records. All connections of that thread wait with it, so it
// waits only briefly. An error there closes the consumer's connection, and every client reconnects
// (send.go).

// headerPages is the number of pages that the kernel requests for a read of a batch header, with its
// initial read-ahead.
const headerPages = 4

// mayBeHeader reports whether a READ may be all that the kernel requests for a batch header.
func (p *Policy) mayBeHeader(r Request) bool {
	return len(r.Buf) <= headerPages*p.pageSize || r.mayBeFailedFolio()
}

// readsForFetches reports whether a thread may be reading for a Kafka client. That applies to every
// thread of a running broker, because Kafka completes a delayed fetch on a thread of another name. It
// also applies to an unknown thread.
func (p *Policy) readsForFetches(tid uint32) bool {
	rules := p.opt.Rules()
	return rules != nil && rules.ReadsOneByOne() && !p.readsOnce(tid)
}

// fetchStep is the part of a client's fetch that a READ is for.
type fetchStep uint8

const (
	noStep         fetchStep = iota
	lookupStep               // a batch header, or a batch
	readAheadStep            // the kernel's read-ahead for a lookup
	beforeSendStep           // the records, while the lookup that has its own bytes waits for them
	sendStep                 // the records, or the kernel's read-ahead for them
)

// findStep returns what the READ of a thread with the given name is for. If tierfs cannot inspect the
// thread, the size of the READ decides.
func (r *coldRead) findStep(name string) fetchStep {
	p := r.p
	rules := r.facts.rules
	if r.facts.owner == otherProcess || rules == nil {
		return noStep
	}

	serves := r.facts.owner == brokerProcess && rules.ServesClients(name)
	isLookup := false
	if serves {
		p.threads.refresh(time.Now())
		isLookup = r.inspect()
	}

	isHidden := r.call.kind == hiddenCall || (r.tid == 0 && p.readsForFetches(r.tid))
	if isHidden {
		p.warnHidden.Do(func() {
			p.opt.Log.Warn("tierfs cannot inspect the threads that read evicted data, so a slow store can stall Kafka's producers; "+
				"run tierfs in the broker's PID namespace, with the capability SYS_PTRACE", alert.Event())
		})
	}

	r.isClient = serves && !isHidden
	switch {
	case r.isClient && !isLookup:
		return sendStep
	case r.isClient && r.isReadAheadOfLookup(time.Now()):
		return readAheadStep
	case r.isClient:
		return lookupStep
	case !r.cached && !r.facts.queued && p.mayBeHeader(r.Request) && p.readsForFetches(r.tid):
		return lookupStep
	}
	return noStep
}

// serveFetch waits for a READ that is part of a client's fetch.
func (r *coldRead) serveFetch(ctx context.Context) error {
	if !r.isClient {
		return r.lookup(ctx)
	}
	defer r.p.threads.trackWait(r.tid)()

	switch r.facts.step {
	case sendStep:
		return r.send(ctx)
	case readAheadStep:
		return r.awaitReadAhead(ctx)
	}

	err := r.lookup(ctx)
	if errors.Is(err, errNoLookup) {
		r.facts.step = sendStep
		return r.send(ctx)
	}
	if err != nil {
		r.recoverFile(0, 0)
	}
	return err
}

// inspect reads the thread's system call, and reports whether a request handler is waiting for the
// READ. If the call is unknown, the size of the READ decides.
func (r *coldRead) inspect() (isLookup bool) {
	var role role
	r.call, role = r.p.threads.inspect(r.tid)
	switch {
	case role == networkThread:
		return false
	case r.call.kind == unknownCall:
		return r.p.mayBeHeader(r.Request)
	case r.call.kind == sendCall && role != requestHandler:
		return false
	}
	return r.call.readsFile() && r.call.overlaps(r.Off, len(r.Buf))
}

// recoverFile calls Options.Recover for the descriptor that the thread is reading, if it refers to
// the segment, and reports whether it has. After a read-ahead, the thread may be reading another file.
func (r *coldRead) recoverFile(off, length int64) bool {
	p := r.p
	if !r.call.readsFile() {
		r.inspect()
	}
	if p.opt.Recover == nil || !r.call.readsFile() || p.threads.inodeOf(r.tid, r.call.fd) != r.Inode() {
		return false
	}

	pid, err := processID(r.tid)
	if err != nil {
		return false
	}
	p.opt.Recover(int(pid), int(r.call.fd), off, length)
	return true
}

// servingThreads returns the threads with which the volume's brokers serve their clients.
func (p *Policy) servingThreads() (threads []uint32) {
	for _, broker := range p.startups.processes() {
		threads = append(threads, threadsOf(broker.pid, p.opt.Rules().ServesClients)...)
	}
	return threads
}
