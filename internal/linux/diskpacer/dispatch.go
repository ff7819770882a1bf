package diskpacer

import "time"

// The callers of the pacer's methods in this file hold p.mu.

const (
	// trickleInterval is the time for each block that the pacer admits while it yields.
	trickleInterval = 200 * time.Millisecond
	// starvesAfter is how long a kind of work waits before it overtakes the others, so that an open
	// PUT is never idle for long.
	starvesAfter = 800 * time.Millisecond
	// activeFor is how long a kind of work counts as active after its last request.
	activeFor = 200 * time.Millisecond
	// anticipation is how long a saturated disk is kept free for the next request of the same work.
	// Work with one request at a time would otherwise lose every other turn to a lower priority.
	anticipation = 5 * time.Millisecond
)

// queue has the requests of one kind of work.
type queue struct {
	waiting []*request
	since   time.Time // from when the first waiting request has been the first
	running int
	ended   time.Time // of the latest request
}

func (q *queue) requests() int  { return len(q.waiting) + q.running }
func (q *queue) isActive() bool { return q.requests() > 0 || time.Since(q.ended) < activeFor }
func (q *queue) starves() bool  { return time.Since(q.since) >= starvesAfter }

type request struct {
	work      Work
	direction direction
	bytes     int64 // those that the caller wants; after the admission, those that it may transfer

	admitted chan struct{}
	inFlight int64 // the pacer's value after the admission; 0 for a request that bypasses the window
	isProbe  bool  // see baseline
}

// cost returns how much of the window the request takes.
func (r *request) cost() int64 { return max(r.bytes, blockSize) }

// dispatch admits the requests that may start.
func (p *Pacer) dispatch() {
	for work := range kinds {
		for q := &p.queues[work]; len(q.waiting) > 0 && p.bypasses(work); {
			r := q.waiting[0]
			r.bytes = min(r.bytes, MaxRequest)
			p.admit(r)
		}
	}

	for {
		work, found := p.nextWork()
		if !found {
			return
		}
		r := p.queues[work].waiting[0]
		bytes, isProbe := p.plan(r)

		mustBeAlone := isProbe || p.probing
		fits := p.inFlight+max(bytes, blockSize) <= int64(p.window)
		if p.inFlight > 0 && (mustBeAlone || !fits) {
			return // finish calls dispatch again
		}
		if delay := p.delay(work); delay > 0 {
			p.dispatchAfter(delay)
			return
		}

		r.bytes = bytes
		r.isProbe = isProbe
		p.probing = isProbe
		p.inFlight += r.cost()
		r.inFlight = p.inFlight
		p.trickleAt = time.Now().Add(trickleInterval * time.Duration(min(r.cost(), MinRequest)) / blockSize)
		p.admit(r)
	}
}

// plan returns the size with which a request would start now, and whether it would be a probe.
func (p *Pacer) plan(r *request) (bytes int64, isProbe bool) {
	// A probe is pointless while the disk is known to be busy with other requests.
	isBusy := p.isYielding() || p.pressure.rising
	base := &p.baselines[r.direction]
	if base.latencies == nil || (base.isDue(time.Now()) && !isBusy) {
		return min(r.bytes, blockSize), true
	}
	if p.isYielding() {
		return min(r.bytes, p.trickleSize(r.work)), false
	}

	// Work of a lower priority gets no share of the window, only what this work leaves.
	peers := 0
	for work := range kinds {
		if !p.precedes(r.work, work) {
			peers += p.queues[work].requests()
		}
	}
	return min(r.bytes, p.window.requestSize(p.inFlight, peers > 1)), false
}

// trickleSize returns the size of a request while the pacer yields. Many waiting PUTs get smaller
// requests, and so their turn before the store closes an idle connection.
func (p *Pacer) trickleSize(work Work) int64 {
	if len(p.queues[work].waiting) > MinRequest/blockSize {
		return blockSize
	}
	return MinRequest
}

// nextWork returns the work that has starved for longest, or else the waiting work with the highest
// priority.
func (p *Pacer) nextWork() (next Work, found bool) {
	for work := range kinds {
		if len(p.queues[work].waiting) == 0 {
			continue
		}
		if !found || p.goesBefore(work, next) {
			next, found = work, true
		}
	}
	return next, found
}

// goesBefore orders two kinds of work that are both waiting.
func (p *Pacer) goesBefore(work, other Work) bool {
	q, o := &p.queues[work], &p.queues[other]
	if q.starves() || o.starves() {
		return q.since.Before(o.since)
	}
	return p.precedes(work, other)
}

// delay returns how long a request must still wait although it fits into the window.
func (p *Pacer) delay(work Work) time.Duration {
	delay := min(time.Until(p.yieldUntil()), time.Until(p.trickleAt))
	if !p.isSaturated() || p.queues[work].starves() {
		return delay
	}

	for other := range kinds {
		if p.precedes(other, work) {
			delay = max(delay, anticipation-time.Since(p.queues[other].ended))
		}
	}
	return delay
}

// admit starts a request, which is the first of its queue.
func (p *Pacer) admit(r *request) {
	q := &p.queues[r.work]
	q.waiting = q.waiting[1:]
	q.running++

	if !p.off.Load() {
		p.metrics.Waited(r.work.String(), time.Since(q.since))
	}
	q.since = time.Now()
	close(r.admitted)
}

// dispatchAfter replaces the scheduled call of dispatch.
func (p *Pacer) dispatchAfter(d time.Duration) {
	if p.timer != nil {
		p.timer.Stop()
	}
	p.timer = time.AfterFunc(d, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.dispatch()
	})
}
