package diskpacer

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore/stall"
	"github.com/tierfs/tierfs/metrics"
)

const (
	// A disk counts as saturated if it has had a queue within congestedFor, and background work has
	// needed it for at least busyShare of the last second or so.
	congestedFor = 3 * time.Second
	busyShare    = 0.75

	// nearLatency is the time for one block below which a disk counts as near; see isFast.
	nearLatency = 4 * time.Millisecond
)

// A Pacer admits the background requests to one disk. It is safe for concurrent use.
type Pacer struct {
	metrics *metrics.BackgroundDisk
	off     atomic.Bool
	urgent  atomic.Bool  // pressure.active, for callers without the lock
	written atomic.Int64 // the broker's bytes that ingest does not include yet

	mu        sync.Mutex // guards the fields below; never held during I/O
	window    window
	baselines [directions]baseline
	ingest    average // bytes per second
	busy      average // the share of the time in which a request runs or waits
	pressure  pressure

	brokerWaited   time.Time // when the broker last waited for the disk
	congested      time.Time // when a request or the write-back last met a queue
	lagsUntil      time.Time // the pacer yields until then, unless write-back catches up
	throttledUntil time.Time // the same for the throttled writes of the broker

	queues    [kinds]queue
	inFlight  int64       // the bytes of the running requests, except those that bypass the window
	probing   bool        // the running request is a probe
	trickleAt time.Time   // when the next request may start although the pacer yields
	timer     *time.Timer // calls dispatch; nil until a request has had to wait
}

// New returns a pacer. m may be nil.
func New(m *metrics.BackgroundDisk) *Pacer {
	for work := range kinds {
		m.Waited(work.String(), 0)
		m.Transferred(work.String(), reading.String(), 0)
		m.Transferred(work.String(), writing.String(), 0)
	}

	now := time.Now()
	return &Pacer{
		metrics: m, window: MinRequest,
		ingest: average{horizon: ingestHorizon, updated: now}, busy: average{horizon: time.Second, updated: now},
	}
}

// SetEnabled turns the pacing on or off. While it is off, each request starts at once, and the pacer
// only counts it.
func (p *Pacer) SetEnabled(enabled bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.off.Store(!enabled)
	p.dispatch()
}

// Limits reports whether some of the given work is waiting for a saturated disk. p may be nil.
func (p *Pacer) Limits(works ...Work) bool {
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()

	return p.isSaturated() && slices.ContainsFunc(works, func(w Work) bool { return p.queues[w].isActive() })
}

// isSaturated reports whether the disk has no bandwidth to spare. A queue alone does not show that,
// because a large request is a queue too, also if it is rare. The caller holds p.mu.
func (p *Pacer) isSaturated() bool {
	if p.off.Load() {
		return false
	}
	p.updateBusy()
	isCongested := time.Since(p.congested) < congestedFor
	return p.isYielding() || (isCongested && p.busy.value >= busyShare)
}

// isFast reports whether the disk is near, and has bandwidth for more than the smallest window. The
// kernel's read-ahead is too small for a distant disk, and too large for a slow one. Late requests
// shrink the window, and so end the read-ahead.
func (p *Pacer) isFast() bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	base := &p.baselines[reading]
	isNear := base.latencies != nil && base.latency < nearLatency
	return isNear && p.window >= 2*MinRequest && !p.isYielding()
}

// updateBusy must precede each change of the number of requests. The caller holds p.mu.
func (p *Pacer) updateBusy() {
	busy := 0.0
	if slices.ContainsFunc(p.queues[:], func(q queue) bool { return q.requests() > 0 }) {
		busy = 1
	}
	p.busy.advance(time.Now(), busy)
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
func (p *Pacer) isYielding() bool { return !p.off.Load() && time.Now().Before(p.yieldUntil()) }

func (p *Pacer) yieldUntil() time.Time { return later(p.lagsUntil, p.throttledUntil) }

// do waits until some of the wanted bytes may be transferred, and calls transfer with their number.
// transfer returns how many bytes needed the disk, once the disk has transferred them. That time
// counts against no timeout of package stall.
func (j job) do(ctx context.Context, d direction, wanted int64, transfer func(n int64) (int64, error)) error {
	p := j.pacer
	if p == nil {
		_, err := transfer(wanted)
		return err
	}

	defer stall.Pause(ctx)()
	r := &request{work: j.work, direction: d, bytes: wanted, admitted: make(chan struct{})}
	p.enqueue(r)

	select {
	case <-r.admitted:
	case <-ctx.Done():
		if p.cancel(r) {
			return ctx.Err()
		}
	}

	began := time.Now()
	transferred, err := transfer(r.bytes)
	p.finish(r, time.Since(began), transferred > 0 && err == nil)
	p.metrics.Transferred(j.work.String(), d.String(), transferred)
	return err
}

func (p *Pacer) enqueue(r *request) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.updateBusy()
	r.work = p.queueOf(r.work)
	q := &p.queues[r.work]
	if len(q.waiting) == 0 {
		q.since = time.Now()
	}
	q.waiting = append(q.waiting, r)
	p.dispatch()
}

// cancel removes a request from its queue. It returns false if the request has been admitted.
func (p *Pacer) cancel(r *request) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	q := &p.queues[r.work]
	i := slices.Index(q.waiting, r)
	if i < 0 {
		return false
	}
	p.updateBusy()
	q.waiting = slices.Delete(q.waiting, i, i+1)
	p.dispatch()
	return true
}

// finish ends a request. Its latency means something only if it has used the disk.
func (p *Pacer) finish(r *request, latency time.Duration, usedDisk bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.updateBusy()
	p.queues[r.work].running--
	p.queues[r.work].ended = time.Now()
	if r.inFlight > 0 {
		p.inFlight -= r.cost()
	}
	if r.isProbe {
		p.probing = false
	}

	if usedDisk {
		p.learn(r, latency)
	}
	p.dispatch()
}

// learn adapts the baseline and the window to a finished request. The caller holds p.mu.
func (p *Pacer) learn(r *request, latency time.Duration) {
	now := time.Now()
	base := &p.baselines[r.direction]
	if r.isProbe {
		base.add(now, latency)
	}

	s := sample{
		inFlight: r.inFlight, latency: latency, base: base.latency,
		ingest: p.ingestRate(now), cautious: now.Sub(p.brokerWaited) < cautiousFor,
	}
	if s.isQueued() {
		p.congested = now
	}

	// While the pacer yields, the window keeps its size for the time after the write-back.
	isInWindow := r.inFlight > 0 && !r.isProbe
	if isInWindow && !p.isYielding() {
		p.window.adapt(s)
	}
}

// Ping acquires and releases the pacer's lock, for a liveness probe.
func (p *Pacer) Ping() { linux.PingLocks(&p.mu) }

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
