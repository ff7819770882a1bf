package diskpacer

import "time"

// These methods tell the pacer how the broker fares. Those for its own requests take a lock only
// after a slow one.

const (
	// slowOperation is the time from which an operation of the broker has probably used the disk.
	slowOperation = 10 * time.Millisecond
	// cautiousFor is how long background work keeps the disk's queue short after such an operation.
	cautiousFor = time.Second
	// maxLag is how long write-back may lag before background work yields.
	maxLag = 250 * time.Millisecond
	// lagTimeout is for how long that work yields without further news. On a distant disk, a throttled
	// write-back needs most of a second for one region.
	lagTimeout = 2 * time.Second
	// ingestHorizon covers several of the bursts in which the kernel sends the broker's writes.
	ingestHorizon = 15 * time.Second
)

// BrokerWrote records a write of n bytes into the page cache. Such a write is slow if the kernel
// throttles it, because write-back does not keep up.
func (p *Pacer) BrokerWrote(n int, took time.Duration) {
	p.written.Add(int64(n))
	if took < slowOperation {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()

	// The write may also have read a page or some metadata, which takes the disk's own latency.
	p.brokerWaited = time.Now()
	base := max(p.baselines[reading].latency, p.baselines[writing].latency)
	if throttled := took - 2*base; throttled >= slowOperation {
		p.throttledUntil = later(p.throttledUntil, time.Now().Add(min(throttled, maxLag)))
	}
}

// BrokerWaited records a read or an fsync. Its duration does not show how much of it background work
// has caused, so it only makes the pacer keep its own queue short.
func (p *Pacer) BrokerWaited(took time.Duration) {
	if took < slowOperation {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.brokerWaited = time.Now()
}

// WroteBack records how long some of the broker's bytes have waited for a place in the disk's queue.
// lag is 0 if no further bytes are waiting.
func (p *Pacer) WroteBack(lag time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.lagsUntil = time.Time{}
	if lag > maxLag {
		p.lagsUntil = time.Now().Add(lagTimeout)
		p.congested = time.Now()
	}
	p.dispatch()
}

// ingestRate returns the bytes per second that the broker writes. The caller holds p.mu.
func (p *Pacer) ingestRate(now time.Time) float64 {
	if elapsed := now.Sub(p.ingest.updated); elapsed >= time.Second {
		p.ingest.advance(now, float64(p.written.Swap(0))/elapsed.Seconds())
	}
	return p.ingest.value
}
