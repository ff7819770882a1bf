package upload

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/flow"
	"github.com/tierfs/tierfs/upload/loop"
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
	// If the broker seals segments of rollBurst partitions between two scans, it is rolling a whole topic,
	// and its producers are waiting. The uploads then yield until burstPause has passed without such a
	// scan, but no longer than rampUpAfter.
	rollBurst  = 16
	burstPause = time.Second
	// urgentTime is how long MakeUrgent gives a partition priority.
	urgentTime = 15 * time.Second
	// maxInterrupted limits the number of prepared uploads that wait for the store to recover,
	// because each of them keeps files open.
	maxInterrupted = 64
)

// uploader has a queue for each partition with segments to upload. One goroutine decides which
// queue starts an upload, and each upload runs in its own goroutine.
type uploader struct {
	b       *Background
	wakeup  loop.Wakeup
	retuned loop.Wakeup // the retention rules may have changed
	results chan result
	limiter *rate.Limiter
	changed loop.Signal // fires after each result
	flow    flowCounters
	link    *uplink
	memory  atomic.Int64 // bytes of page cache for the running uploads; 0 if unknown

	watermarksFail atomic.Bool // the last read of the high watermarks has failed

	mu          sync.Mutex // guards the fields below and the queues; never held across a call into tier
	queues      map[*volume.Partition]*partitionQueue
	earlySkips  map[*volume.Partition]time.Time // when SkipStagger was called for a partition without a queue
	uncommitted uncommitted
	running     int
	preparing   int // the running uploads that are not being sent yet
	backlog     int // segments to upload
	scanned     int // number of segments scanned by refresh, for tests
	interrupted int // interrupted uploads of all queues
	outage      outage
	burstUntil  time.Time // see rollBurst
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
	dispatch := b.Gate.Uploads
	return &uploader{
		b: b, wakeup: dispatch, link: newUplink(dispatch), retuned: loop.NewWakeup(), results: make(chan result),
		limiter: flow.NewLimiter(b.opt.Bandwidth), queues: map[*volume.Partition]*partitionQueue{},
		earlySkips: map[*volume.Partition]time.Time{}, uncommitted: uncommitted{},
	}
}

func (u *uploader) run(ctx context.Context) {
	watch := u.b.volume.Table.Watch()
	defer watch.Close()
	defer u.stop()

	// A new watch reports every partition at once. That backlog is no burst of rolls.
	<-watch.C()
	pace := loop.Pacer{Every: watchMinInterval}
	pace.Handled(u.refreshAll(watch.Take()))

	var recheck <-chan time.Time
	for {
		if recheck == nil && len(u.uncommitted) > 0 {
			recheck = time.After(watermarkInterval)
		}
		next := u.dispatch(ctx)
		events, later := pace.Events(watch.C())
		select {
		case <-ctx.Done():
			return
		case <-events:
			pace.Handled(u.refreshChanged(watch.Take()))
		case <-u.retuned:
			pace.Handled(u.refreshAll(u.b.volume.Table.Partitions()))
		case <-recheck:
			recheck = nil
			u.refreshCommitted()
		case r := <-u.results:
			u.finish(ctx, r)
		case <-u.wakeup:
		case <-loop.TimerAt(loop.Earlier(next, later)):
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
		if r.store {
			u.abort(r.a)
		}
	}
	u.mu.Lock()
	queues := u.queues
	u.queues = map[*volume.Partition]*partitionQueue{}
	u.mu.Unlock()
	for _, q := range queues {
		for _, a := range q.interrupted {
			u.abort(a)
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

// refreshChanged is refreshAll for the broker's changes, among which it recognizes a [rollBurst].
func (u *uploader) refreshChanged(ps []*volume.Partition) (scanned int) {
	before := len(u.queues) // only this goroutine changes the map
	scanned = u.refreshAll(ps)

	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.queues)-before >= rollBurst {
		u.burstUntil = time.Now().Add(burstPause)
	}
	return scanned
}

// refreshAll refreshes partitions that have changed, and returns how many segments it has checked.
func (u *uploader) refreshAll(ps []*volume.Partition) (scanned int) {
	marks := u.watermarks()
	for _, p := range ps {
		scanned += u.refresh(p, true, marks)
	}
	u.expireEarlySkips()
	return scanned
}

// refresh updates the queue of a partition. event means that the partition has changed, in which
// case refused segments are retried immediately. refresh returns the number of segments that it has
// scanned.
func (u *uploader) refresh(p *volume.Partition, event bool, marks watermarks) (scanned int) {
	var segs []volume.Segment
	if u.b.opt.Retention.UntieredReason(p) == "" {
		segs = p.NotUploaded()
	}
	scanned = len(segs)
	segs = u.committed(p, segs, marks)

	path := p.Path()
	leading := u.leadingSegment(p, len(segs))
	u.mu.Lock()
	q := u.queues[p]
	if q == nil {
		q = &partitionQueue{p: p, path: path}
		u.queues[p] = q
	}
	if requested, ok := u.earlySkips[p]; ok {
		u.skipStaggerLocked(q, requested)
		delete(u.earlySkips, p)
	}
	q.leading = leading
	u.scanned += scanned
	u.backlog -= q.waiting
	drop := q.update(segs, time.Now(), event)
	u.backlog += q.waiting
	u.interrupted -= len(drop)
	if q.idle() {
		delete(u.queues, p)
	}
	u.b.opt.Metrics.Queue(u.backlog)
	waits := q.waiting > 0
	next := q.next
	u.mu.Unlock()
	for _, a := range drop {
		u.abort(a)
	}
	if waits {
		u.inspectNext(q, next)
	}
	return scanned
}

// advance is a cheaper refresh after an attempt, which uses only the segments that the queue keeps
// in memory. It returns false if a full refresh is needed.
func (u *uploader) advance(r result) bool {
	q := r.q
	if u.b.opt.Retention.UntieredReason(q.p) != "" {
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
		u.inspectNext(q, next)
	}
	return ok
}

// inspectNext notes whether s, the queue's next segment, is small, and postpones its upload until
// its layout's quiet time is over.
func (u *uploader) inspectNext(q *partitionQueue, s volume.Segment) {
	use, err := s.File.Usage()
	if err != nil {
		return // the attempt will report the error
	}
	until := use.Modified
	if rules := u.b.volume.Table.Broker(); rules != nil {
		until = until.Add(rules.QuietTime())
	}

	u.mu.Lock()
	defer u.mu.Unlock()
	q.size = use.Size
	q.small = use.Size < minScheduledSize

	now := time.Now()
	if until.After(now) && !use.Modified.After(now) && !q.isRunning(s) {
		q.refuse(status.ReasonWriting, now, until)
	}
}

// dispatch starts the uploads that may start, and returns when to call it again.
func (u *uploader) dispatch(ctx context.Context) (next time.Time) {
	if ctx.Err() != nil || !u.b.Gate.MayAct() {
		return time.Time{} // a wakeup is sent when that changes
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	now := time.Now()
	if u.outage.until.After(now) {
		return u.outage.until
	}
	for u.running < u.allowedUploads() && u.preparing < u.b.options().maxPreparing() {
		q, next := u.nextQueue(now)
		if q == nil || u.lacksMemory(q, u.runningBytes()) { // smaller segments must not overtake it
			return next
		}
		a, stale := u.admit(q, now)
		go func() {
			if stale != nil {
				u.abort(stale)
			}
			u.results <- u.runAttempt(objstore.WithUrgency(ctx, a.urgency), q, a)
		}()
	}
	return time.Time{} // only a result or noteSending frees a slot
}

// allowedUploads returns how many uploads may run concurrently. The caller holds u.mu.
func (u *uploader) allowedUploads() int {
	if u.outage.failures > 0 {
		return 1
	}
	return u.b.options().maxRunning()
}

// linkFull reports whether the link has no use for another large segment. The caller holds u.mu.
func (u *uploader) linkFull() bool {
	limit := u.link.maxUploads()
	if u.running < limit {
		return false
	}

	large := 0
	for _, q := range u.queues {
		if !q.small {
			large += len(q.running)
		}
	}
	return large >= limit
}

// nextQueue returns the queue that may start an upload now, or nil, and the time at which the result
// may change without an event. A partition's first upload precedes the further ones of any other
// partition. One partition is served for every two waiting segments, and all are once a segment has
// waited for rampUpAfter, or for an earlier upload of its partition. The caller holds u.mu.
func (u *uploader) nextQueue(now time.Time) (_ *partitionQueue, next time.Time) {
	// Once maxInterrupted is reached, only interrupted uploads test whether the store has
	// recovered, because verifying another segment would be wasted work. One in maxInterrupted
	// tries may still go to another queue, in case the store rejects only the interrupted uploads.
	onlyInterrupted := u.interrupted >= maxInterrupted && u.outage.failures%maxInterrupted > 0
	linkFull := u.linkFull()
	var firstIdle, firstBusy *partitionQueue
	busy := 0
	behind := false
	for _, q := range u.queues {
		if q.busy() {
			busy++
		}
		switch _, ready := q.startable(now); {
		case onlyInterrupted && len(q.interrupted) == 0:
		case linkFull && !q.small && !q.urgentUntil.After(now):
		case ready && q.busy():
			if q.before(firstBusy, now) {
				firstBusy = q
			}
		case ready:
			if q.before(firstIdle, now) {
				firstIdle = q
			}
			if due := q.queuedSince.Add(rampUpAfter); q.begun == 0 && due.After(now) {
				next = loop.Earlier(next, due)
			} else {
				behind = true
			}
		case q.waiting > 0 && q.notBefore.After(now):
			next = loop.Earlier(next, q.notBefore)
		}
	}
	switch {
	case firstIdle == nil:
	case behind:
		return firstIdle, next
	case u.burstUntil.After(now) && !firstIdle.urgentUntil.After(now):
		next = loop.Earlier(next, u.burstUntil)
	case 2*busy < u.backlog:
		return firstIdle, next
	}
	return firstBusy, next
}

// admit counts the queue's next upload as running, and returns it. The caller must abort stale, an
// interrupted upload of the segment's earlier content, unless it is nil. The caller holds u.mu.
func (u *uploader) admit(q *partitionQueue, now time.Time) (a, stale *attempt) {
	s, _ := q.startable(now)
	a = q.takeInterrupted(s)
	if a != nil {
		u.interrupted--
		if !a.isOf(s) {
			a, stale = nil, a
		}
	}
	if a == nil {
		a = &attempt{p: q.p, s: s, changes: s.File.Changes(), verified: q.takeVerified(s)}
	}
	a.skipStagger = q.skipStaggerUntil.After(now)
	a.activity = activity{began: now}
	a.urgency = objstore.NewUrgency(objstore.Ordinary)
	a.urgent = q.urgentUntil.After(now)
	if a.urgent {
		a.urgency.Raise(objstore.DiskPressure)
	}
	u.addRunning(q, a)
	u.b.opt.Metrics.Running(1)
	return a, stale
}
