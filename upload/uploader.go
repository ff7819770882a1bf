package upload

import (
	"context"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/internal/volume/segments"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/tier"
)

const (
	// watchMinInterval is the minimum interval between two scans of changed partitions.
	watchMinInterval = 250 * time.Millisecond
	// refusalBackoff is the time until a refused segment is tried again.
	refusalBackoff = time.Second
	// checkpointBackoff is the backoff for a segment that waits for the broker's checkpoints.
	checkpointBackoff = 5 * time.Second
	// rampUpAfter is how long a segment may wait before the full Options.Concurrency is used.
	rampUpAfter = 5 * time.Second
	// urgentTime is how long makeUrgent gives a partition priority.
	urgentTime = 15 * time.Second
	// stalledAfter is how long uploads must have failed to be reported as stalled.
	stalledAfter = time.Minute
	// logEvery is the time between two log lines about a continuing failure.
	logEvery = time.Minute
	// maxInterrupted limits the number of prepared uploads that wait for the store to recover,
	// because each of them keeps files open.
	maxInterrupted = 64
)

// uploader has a queue for each partition with segments to upload. One goroutine decides which
// queue starts an upload, and each upload runs in its own goroutine.
type uploader struct {
	b                *Background
	wakeup           wakeup
	retuned          wakeup // the retention rules may have changed
	results          chan result
	limiter          *rate.Limiter
	changed          signal            // fires after each result
	nextVerification *nextVerification // from the last result; dispatch uses or drops it
	verifiers        sync.WaitGroup

	mu          sync.Mutex // guards the fields below and the queues; never held across a call into tier
	queues      map[*tier.Partition]*partitionQueue
	running     int
	backlog     int // segments to upload
	scanned     int // number of segments scanned by refresh, for tests
	interrupted int // queues with an interrupted upload
	outage      outage
	succeededAt time.Time // when the last upload of any partition succeeded
	logged      time.Time // time of the last log line about an outage
}

// outage is the state of a failing store. During an outage, uploads run one at a time, with
// backoff.
type outage struct {
	failures int       // consecutive failures across all queues
	until    time.Time // no upload starts before this time
	logged   bool      // the outage has been logged
}

func newUploader(b *Background) *uploader {
	return &uploader{
		b: b, wakeup: newWakeup(), retuned: newWakeup(), results: make(chan result),
		limiter: newLimiter(b.opt.Bandwidth), queues: map[*tier.Partition]*partitionQueue{},
	}
}

func (u *uploader) run(ctx context.Context) {
	watch := u.b.volume.Table.Watch()
	defer watch.Close()
	defer u.stop()
	pace := pacer{every: watchMinInterval}
	for {
		next := u.dispatch(ctx)
		events, later := pace.events(watch.C())
		select {
		case <-ctx.Done():
			return
		case <-events:
			pace.handled(u.refreshAll(watch.Take()))
		case <-u.retuned:
			pace.handled(u.refreshAll(u.b.volume.Table.Partitions()))
		case r := <-u.results:
			u.finish(ctx, r)
		case <-u.wakeup:
		case <-timerAt(earlier(next, later)):
		}
	}
}

// stop waits for the running uploads, which end with the context, and aborts the interrupted
// uploads.
func (u *uploader) stop() {
	for u.active() > 0 {
		r := <-u.results
		u.mu.Lock()
		u.running--
		u.mu.Unlock()
		u.b.opt.Metrics.Running(-1)
		r.next.drop()
		if r.store {
			u.abort(r.a)
		}
	}
	u.verifiers.Wait()
	u.mu.Lock()
	queues := u.queues
	u.queues = map[*tier.Partition]*partitionQueue{}
	u.mu.Unlock()
	for _, q := range queues {
		if q.interrupted != nil {
			u.abort(q.interrupted)
		}
	}
}

func (u *uploader) active() int {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.running
}

func (u *uploader) abort(a *attempt) {
	if err := a.abort(); err != nil {
		u.b.opt.Log.Warn("cannot clean up an aborted upload; its intent remains until the next mount", "partition", a.p.Path(), "segment", a.s.Name(), "err", err)
	}
}

// refreshAll refreshes partitions that have changed, and returns how many segments it has checked.
func (u *uploader) refreshAll(ps []*tier.Partition) (scanned int) {
	for _, p := range ps {
		scanned += u.refresh(p, true)
	}
	return scanned
}

// refresh updates the queue of a partition. event means that the partition has changed, in which
// case refused segments are retried immediately. refresh returns the number of segments that it has
// scanned.
func (u *uploader) refresh(p *tier.Partition, event bool) (scanned int) {
	var segs []tier.Segment
	if u.b.untieredReason(p) == "" {
		segs = p.NotUploaded()
	}
	path := p.Path()
	u.mu.Lock()
	q := u.queues[p]
	if q == nil {
		q = &partitionQueue{p: p, path: path}
		u.queues[p] = q
	}
	u.scanned += len(segs)
	u.backlog -= q.waiting
	drop := q.update(segs, time.Now(), event)
	u.backlog += q.waiting
	if drop != nil {
		u.interrupted--
	}
	if q.idle() {
		delete(u.queues, p)
	}
	u.b.opt.Metrics.Queue(u.backlog)
	waits := q.waiting > 0 && !q.busy
	next := q.next
	u.mu.Unlock()
	if drop != nil {
		u.abort(drop)
	}
	if waits {
		u.waitForQuiet(q, next)
	}
	return len(segs)
}

// advance is a cheaper refresh after an attempt, which uses only the segments that the queue keeps
// in memory. It returns false if a full refresh is needed.
func (u *uploader) advance(r result) bool {
	q := r.q
	if u.b.untieredReason(q.p) != "" {
		return false
	}
	u.mu.Lock()
	u.backlog -= q.waiting
	ok := q.advance(r, time.Now())
	u.backlog += q.waiting
	u.b.opt.Metrics.Queue(u.backlog)
	next := q.next
	u.mu.Unlock()
	if ok {
		u.waitForQuiet(q, next)
	}
	return ok
}

// waitForQuiet postpones the upload of a segment until its layout's quiet time is over.
func (u *uploader) waitForQuiet(q *partitionQueue, s tier.Segment) {
	rules := u.b.volume.Table.Broker()
	if rules == nil || rules.QuietTime() <= 0 {
		return
	}
	use, err := s.File.Usage()
	if err != nil {
		return // the attempt will report the error
	}
	now := time.Now()
	if until := use.Modified.Add(rules.QuietTime()); until.After(now) && !use.Modified.After(now) {
		u.mu.Lock()
		defer u.mu.Unlock()
		q.refuse(segments.ReasonWriting, now, until)
	}
}

// dispatch starts the uploads that may start, and returns when to call it again. It drops
// u.nextVerification unless the upload of that segment starts now.
func (u *uploader) dispatch(ctx context.Context) (next time.Time) {
	defer func() {
		u.nextVerification.drop()
		u.nextVerification = nil
	}()
	if ctx.Err() != nil || !u.b.mayAct() {
		return time.Time{} // a wakeup is sent when that changes
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	now := time.Now()
	for {
		first, oldest, next := u.nextQueue(now)
		if first == nil || u.running >= u.allowedUploads(now.Sub(oldest), now) {
			return next
		}
		u.start(ctx, first)
	}
}

// nextQueue returns the queue to start next, the time since which the oldest queue has waited, and
// the time at which the result may change without an event. The caller holds u.mu.
func (u *uploader) nextQueue(now time.Time) (first *partitionQueue, oldest, next time.Time) {
	if u.outage.until.After(now) {
		next = u.outage.until
	}
	// Once maxInterrupted is reached, only interrupted uploads test whether the store has
	// recovered, because verifying another segment would be wasted work. One in maxInterrupted
	// tries may still go to another queue, in case the store rejects only the interrupted uploads.
	onlyInterrupted := u.interrupted >= maxInterrupted && u.outage.failures%maxInterrupted > 0
	for _, q := range u.queues {
		switch {
		case onlyInterrupted && q.interrupted == nil:
		case q.ready(now):
			if first == nil || q.before(first, now) {
				first = q
			}
			oldest = earlier(oldest, q.queuedSince)
			if full := q.queuedSince.Add(rampUpAfter); full.After(now) {
				next = earlier(next, full)
			}
		case q.waiting > 0 && !q.busy:
			next = earlier(next, q.notBefore)
		}
	}
	return first, oldest, next
}

// allowedUploads returns how many uploads may run concurrently: one for every two waiting segments,
// or Options.Concurrency once a segment has waited for rampUpAfter. The caller holds u.mu.
func (u *uploader) allowedUploads(waited time.Duration, now time.Time) int {
	switch most := u.b.options().Concurrency; {
	case u.outage.until.After(now):
		return 0
	case u.outage.failures > 0:
		return 1
	case waited >= rampUpAfter:
		return most
	default:
		return min(max((u.backlog+1)/2, 1), most)
	}
}

// start runs the queue's next upload. The caller holds u.mu.
func (u *uploader) start(ctx context.Context, q *partitionQueue) {
	a, stale := q.interrupted, (*attempt)(nil)
	if a != nil {
		q.interrupted = nil
		u.interrupted--
		if !a.isOf(q.next) {
			a, stale = nil, a
		}
	}
	if a == nil {
		a = &attempt{p: q.p, s: q.next, changes: q.next.File.Changes(), verified: q.takeVerified()}
		if u.nextVerification.isOf(q.next) {
			a.verifying, u.nextVerification = u.nextVerification, nil
		}
	}
	a.skipStagger = q.skipStaggerUntil.After(time.Now())
	a.activity, q.activity = activity{began: time.Now()}, &a.activity
	q.busy = true
	q.urgency = objstore.NewUrgency(objstore.Ordinary)
	if q.urgentUntil.After(time.Now()) {
		q.urgency.Raise(objstore.DiskPressure)
	}
	ctx = objstore.WithUrgency(ctx, q.urgency)
	u.running++
	u.b.opt.Metrics.Running(1)
	go func() {
		if stale != nil {
			u.abort(stale)
		}
		u.results <- u.runAttempt(ctx, q, a)
	}()
}
