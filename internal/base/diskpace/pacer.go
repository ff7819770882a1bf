package diskpace

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/base/stall"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/metrics"
)

const (
	// trickleInterval is the time between two requests while the pacer yields. A kind of work that
	// has waited this long also overtakes the others, so that an open PUT is never idle.
	trickleInterval = 200 * time.Millisecond
	// anticipation is how long a saturated disk is kept free for the next request of the same work.
	// Work with one request at a time would otherwise lose every other turn to a lower priority.
	anticipation = 5 * time.Millisecond
)

// A Pacer admits the background requests to one disk. It is safe for concurrent use.
type Pacer struct {
	metrics *metrics.BackgroundDisk
	urgent  atomic.Bool
	credit  atomic.Int64 // bytes that urgent uploads may read at once

	mu             sync.Mutex // guards the fields below; never held during I/O
	window         window
	inFlight       int64
	lagsUntil      time.Time // the pacer yields until then, unless write-back catches up
	throttledUntil time.Time // the same for the throttled writes of the broker
	admitted       time.Time // of the latest request
	queues         [kinds]queue
	timer          *time.Timer // calls dispatch; nil until a request has had to wait
}

// queue has the requests of one kind of work.
type queue struct {
	waiting []*request
	since   time.Time // from when the first waiting request has been the first
	running int
	ended   time.Time // of the latest request
}

type request struct {
	direction string
	bytes     int64
	// readAhead is set if the kernel has already requested the bytes, so that a low latency says nothing.
	readAhead bool

	admitted chan struct{}
	inFlight int64 // the pacer's value after the admission; 0 for a request outside the window
}

// New returns a pacer. m may be nil.
func New(m *metrics.BackgroundDisk) *Pacer {
	for work := range kinds {
		m.Waited(work.String(), 0)
		m.Transferred(work.String(), reading, 0)
		m.Transferred(work.String(), writing, 0)
	}
	return &Pacer{metrics: m, window: window{size: blockSize}}
}

// Limits reports whether some of the given work is waiting for a saturated disk. p may be nil.
func (p *Pacer) Limits(works ...Work) bool {
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()

	return p.window.isSaturated() && slices.ContainsFunc(works, func(w Work) bool {
		q := &p.queues[w]
		return len(q.waiting)+q.running > 0 || time.Since(q.ended) < trickleInterval
	})
}

// Yields reports whether the broker needs the whole disk at the moment. p may be nil.
func (p *Pacer) Yields() bool {
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.isYielding()
}

// isYielding is Yields for a caller that holds p.mu.
func (p *Pacer) isYielding() bool { return time.Now().Before(p.yieldUntil()) }

func (p *Pacer) yieldUntil() time.Time { return later(p.lagsUntil, p.throttledUntil) }

// nextRequest returns the size of the job's next request, and whether the kernel may read ahead.
func (j job) nextRequest() (size int64, readAhead bool) {
	p := j.pacer
	if p.hasCredit(j.work) {
		return MaxRequest, true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return min(p.window.size, MaxRequest), p.window.isFast()
}

// do calls transfer once the request is admitted. transfer must return only when the disk has
// transferred the bytes. That time counts against no timeout of package stall.
func (j job) do(ctx context.Context, r *request, transfer func() error) error {
	defer stall.Pause(ctx)()
	p := j.pacer
	p.enqueue(j.work, r)

	select {
	case <-r.admitted:
	case <-ctx.Done():
		if p.cancel(j.work, r) {
			return ctx.Err()
		}
	}

	began := time.Now()
	err := transfer()
	p.finish(j.work, r, time.Since(began))
	p.metrics.Transferred(j.work.String(), r.direction, r.bytes)
	return err
}

func (p *Pacer) enqueue(work Work, r *request) {
	p.mu.Lock()
	defer p.mu.Unlock()

	q := &p.queues[work]
	if len(q.waiting) == 0 {
		q.since = time.Now()
	}
	r.admitted = make(chan struct{})
	q.waiting = append(q.waiting, r)
	p.dispatch()
}

// cancel removes a request from its queue. It returns false if the request has been admitted.
func (p *Pacer) cancel(work Work, r *request) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	q := &p.queues[work]
	i := slices.Index(q.waiting, r)
	if i < 0 {
		return false
	}
	q.waiting = slices.Delete(q.waiting, i, i+1)
	p.dispatch()
	return true
}

func (p *Pacer) finish(work Work, r *request, latency time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.queues[work].running--
	p.queues[work].ended = time.Now()
	if r.inFlight == 0 {
		return
	}

	p.inFlight -= r.bytes
	switch {
	case latency > targetLatency:
		p.window.shrink(latency)
	case !r.readAhead && !p.isYielding():
		p.window.grow(r.inFlight, latency)
	}
	p.dispatch()
}

// dispatch admits the requests that may start. The caller holds p.mu.
func (p *Pacer) dispatch() {
	for work := range kinds {
		for len(p.queues[work].waiting) > 0 && p.hasCredit(work) {
			p.credit.Add(-p.admit(work).bytes) // outside the window, which the other work needs
		}
	}

	for {
		work, found := p.nextWork()
		if !found {
			return
		}
		bytes := p.queues[work].waiting[0].bytes
		if p.inFlight > 0 && p.inFlight+bytes > p.window.size {
			return // finish calls dispatch again
		}
		if delay := p.delay(work); delay > 0 {
			p.dispatchAfter(delay)
			return
		}

		p.admitted = time.Now()
		p.inFlight += bytes
		p.admit(work).inFlight = p.inFlight
	}
}

func (p *Pacer) hasCredit(work Work) bool { return work.freesSpace() && p.credit.Load() > 0 }

// nextWork returns the work that has starved for longest, or else the waiting work with the highest
// priority. The caller holds p.mu.
func (p *Pacer) nextWork() (next Work, found bool) {
	for work := range kinds {
		q := &p.queues[work]
		if len(q.waiting) == 0 {
			continue
		}
		overtakes := q.starves() && q.since.Before(p.queues[next].since)
		if !found || overtakes {
			next, found = work, true
		}
	}
	return next, found
}

func (q *queue) starves() bool { return time.Since(q.since) >= trickleInterval }

// delay returns how long a request must still wait although it fits into the window. The caller
// holds p.mu.
func (p *Pacer) delay(work Work) time.Duration {
	delay := min(time.Until(p.yieldUntil()), trickleInterval-time.Since(p.admitted))
	if !p.window.isSaturated() || p.window.isFast() || p.queues[work].starves() {
		return delay
	}

	for higher := range work {
		delay = max(delay, anticipation-time.Since(p.queues[higher].ended))
	}
	return delay
}

// admit starts the first request of a queue. The caller holds p.mu.
func (p *Pacer) admit(work Work) *request {
	q := &p.queues[work]
	r := q.waiting[0]
	q.waiting = q.waiting[1:]
	q.running++

	p.metrics.Waited(work.String(), time.Since(q.since))
	q.since = time.Now()
	close(r.admitted)
	return r
}

// dispatchAfter replaces the scheduled call of dispatch. The caller holds p.mu.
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

// Ping acquires and releases the pacer's lock, for a liveness probe.
func (p *Pacer) Ping() { sys.PingLocks(&p.mu) }

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
