package diskpace

import "time"

// These methods tell the pacer how the broker fares. Those for its own requests take a lock only
// after a slow one.

const (
	// slowOperation is the time from which an operation of the broker has probably waited for the disk.
	slowOperation = 10 * time.Millisecond
	// maxLag is how long write-back may lag before background work yields, and for how long that
	// work yields without further news.
	maxLag = 250 * time.Millisecond

	// urgentShare is how many bytes urgent uploads may read for each byte that the broker writes.
	// One keeps up with the broker, and the other frees space.
	urgentShare = 2
	// maxCredit limits how much of that share they can save up, in bytes.
	maxCredit = 128 << 20
)

// BrokerWrote records a write of n bytes into the page cache. Such a write is slow if the kernel
// throttles it, because write-back does not keep up.
func (p *Pacer) BrokerWrote(n int, took time.Duration) {
	if p.urgent.Load() && p.credit.Load() < maxCredit {
		p.credit.Add(urgentShare * int64(n))
	}
	if took >= slowOperation {
		p.yield(min(took, maxLag))
	}
}

// BrokerWaited records a read or an fsync. It only shrinks the window, because some disks are
// always that slow, and background work must not stop on them.
func (p *Pacer) BrokerWaited(took time.Duration) {
	if took < slowOperation {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.window.shrink(took)
	p.window.brokerWaited = time.Now()
}

// WroteBack records how long some of the broker's bytes have waited for a place in the disk's queue.
// lag is 0 if no further bytes are waiting.
func (p *Pacer) WroteBack(lag time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.lagsUntil = time.Time{}
	if lag > maxLag {
		p.window.shrink(maxLag)
		p.lagsUntil = time.Now().Add(maxLag)
	}
	p.dispatch()
}

func (p *Pacer) yield(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.window.shrink(d)
	p.throttledUntil = later(p.throttledUntil, time.Now().Add(d))
}

// SetUrgent says whether the disk is nearly full.
func (p *Pacer) SetUrgent(urgent bool) {
	p.urgent.Store(urgent)
	if !urgent {
		p.credit.Store(0)
	}
}

// Urgent returns the value of SetUrgent.
func (p *Pacer) Urgent() bool { return p.urgent.Load() }
