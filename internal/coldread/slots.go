package coldread

import "sync"

// queues tracks the threads whose queued reads are blocked. All reads of one thread share a slot.
type queues struct {
	mu    sync.Mutex
	reads map[uint32]int // reads of each thread that has a slot; guarded by mu, a leaf lock
}

// hasSlot reports whether the read has a slot, and takes one if possible.
func (r *coldRead) hasSlot() bool {
	mayBeSend := r.plan.reader == lookupReader && r.call.kind == shortCall && r.p.threads.roleOf(r.origin.Thread) != requestHandler
	switch {
	case r.freeSlot != nil:
	case mayBeSend: // the end of a send under TLS, for which a network thread must not wait
	case r.facts.queued:
		r.freeSlot = r.p.shareSlot(r.origin.Thread)
	default:
		r.freeSlot = r.p.takeSlot()
	}
	return r.freeSlot != nil
}

func (r *coldRead) releaseSlot() {
	if r.freeSlot != nil {
		r.freeSlot()
		r.freeSlot = nil
	}
}

// takeSlot takes one of the slots for long waits. It returns the function that frees the slot, or nil
// if all slots are taken.
func (p *Policy) takeSlot() (free func()) {
	limit := int64(p.maxBlocked())
	for {
		blocked := p.blocked.Load()
		if limit > 0 && blocked >= limit {
			return nil
		}
		if p.blocked.CompareAndSwap(blocked, blocked+1) {
			return func() { p.blocked.Add(-1) }
		}
	}
}

// shareSlot is like takeSlot, for a queued read of thread tid.
func (p *Policy) shareSlot(tid uint32) (free func()) {
	q := &p.queues
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.reads[tid] == 0 && p.takeSlot() == nil {
		return nil
	}
	q.reads[tid]++
	return func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		countDown(q.reads, tid)
		if q.reads[tid] == 0 {
			p.blocked.Add(-1)
		}
	}
}

// borrowSlot counts a wait for the records of a send in p.sendWaits, if a slot is free. takeSlot ignores
// these waits, which must end when their slots are taken.
func (p *Policy) borrowSlot() bool {
	if p.hasSlotsFor(p.sendWaits.Add(1)) {
		return true
	}
	p.sendWaits.Add(-1)
	return false
}

// hasSlotsFor reports whether n slots are not taken.
func (p *Policy) hasSlotsFor(n int64) bool { return p.blocked.Load()+n <= int64(p.maxBlocked()) }
