package upload

import (
	"errors"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/loop"
)

// partitionQueue is the upload queue of one partition. It tracks the oldest segment to upload and
// when that upload may be tried. The uploader's mu guards its fields.
type partitionQueue struct {
	p           *volume.Partition
	path        string           // of p when the queue was created; it only breaks ties
	waiting     int              // number of sealed segments to upload, including the running ones
	next        volume.Segment   // the oldest of these segments; valid while waiting > 0
	following   []volume.Segment // the first few segments after next; not empty while waiting > 1
	size        int64            // of next, in bytes
	small       bool             // next needs no slot of the uplink; the following ones count as alike
	queuedSince time.Time        // the queue that has waited longest is served first
	notBefore   time.Time        // no upload starts before this time
	urgentUntil time.Time        // the queue has priority until this time
	// skipStaggerUntil is the time until which the queue's uploads ignore the stagger delay.
	skipStaggerUntil time.Time

	running      []*attempt   // in the order in which they started
	preparing    *attempt     // the running attempt that is not being sent yet; may be nil
	begun        int          // the number of attempts that have begun to send
	windowClosed bool         // a segment after next has failed or was refused
	leading      *volume.File // see uploader.leadingSegment

	failures     int       // consecutive failures
	failingSince time.Time // time of the first of these failures
	lastFailure  time.Time // time of the last failure
	lastTry      time.Time // when the last failed try began
	lastErr      error     // of the last failure
	failsAlone   bool      // no outage of the store explains the last failure
	logged       time.Time

	refused      layout.Reason // why next cannot be uploaded now, though nothing failed; "" if it can
	refusedSince time.Time

	rejected    map[uint64]rejection // skipped or postponed segments, by base offset
	interrupted []*attempt           // uploads that the store failed; their next tries resume them
}

// rejection describes a segment that cannot be uploaded in its current state. The segment is tried
// again when its content or its successor changes.
type rejection struct {
	postponed bool // also retried if unchanged, after all other segments of the queue
	file      *volume.File
	changes   int64
	next      uint64
	reason    layout.Reason

	// The following fields are for a segment that is left to another volume.
	until    time.Time        // when to try again; zero for other rejections
	waits    int              // how often the queue has waited for that volume
	verified *volume.Verified // kept for an adoption, without open descriptors; may be nil
}

func (r rejection) appliesTo(s volume.Segment) bool {
	return r.file == s.File && r.changes == s.File.Changes() && r.next == s.Next
}

// backlogDivisor determines the fraction of its backlog that a queue keeps in memory: one segment
// in backlogDivisor. The segment table is listed again when those segments are done, so each upload
// costs about backlogDivisor segment checks. A change of the segment table also causes a listing,
// at most once per watchMinInterval.
const backlogDivisor = 16

// advance removes a segment that was uploaded or postponed from the queue. It returns false
// if that requires a listing of the segment table. The next update finds any segment that has
// changed meanwhile.
func (q *partitionQueue) advance(r result, now time.Time) bool {
	postponed := !r.staggeredUntil.IsZero() || !r.claimed.IsZero()
	if r.err != nil && !postponed {
		return false
	}
	if q.waiting < 2 || len(q.following) < windowSize || q.rejected[q.following[0].Start].until.After(now) {
		return false
	}
	i := slices.IndexFunc(q.following, func(s volume.Segment) bool { return s.File == r.a.s.File })
	if i < 0 && !q.isFirst(r.a) {
		// A listing has overtaken the result. Another one would overtake the window's next results.
		return true
	}
	if !postponed {
		delete(q.rejected, r.a.s.Start)
		q.waiting--
	}
	if i >= 0 {
		q.following = slices.Delete(q.following, i, i+1)
		return true
	}
	q.next = q.following[0]
	q.following = q.following[1:]
	q.queuedSince = now
	q.recovered()
	return true
}

// update rebuilds the queue from the partition's segments in the segment table. event means that
// the segment table has changed since the last call. The caller must abort the returned attempts,
// because their segments have changed or are gone.
func (q *partitionQueue) update(segs []volume.Segment, now time.Time, event bool) (drop []*attempt) {
	waiting := q.toUpload(segs)
	same := len(waiting) > 0 && q.waiting > 0 && waiting[0].File == q.next.File && waiting[0].Start == q.next.Start
	q.waiting = len(waiting)
	if q.waiting > 0 {
		q.next = waiting[0]
		q.following = slices.Clone(waiting[1:min(q.waiting, 2*windowSize+q.waiting/backlogDivisor)])
	}
	if !same {
		q.queuedSince = now
		q.recovered()
	}
	if event && q.refused != "" {
		q.notBefore = now
	}
	if r := q.rejected[q.next.Start]; q.waiting > 0 && r.until.After(now) { // no other segment is left
		q.refuse(r.reason, now, r.until)
	}
	var kept []*attempt
	for _, a := range q.interrupted {
		if slices.ContainsFunc(waiting, a.isOf) {
			kept = append(kept, a)
		} else {
			drop = append(drop, a)
		}
	}
	q.interrupted = kept
	return drop
}

// toUpload lists the sealed segments without an object, oldest first, with postponed segments last.
// It omits the other rejected segments.
func (q *partitionQueue) toUpload(segs []volume.Segment) []volume.Segment {
	var postponed []volume.Segment
	out := make([]volume.Segment, 0, len(segs))
	kept := 0
	for _, s := range segs {
		if !needsUpload(s) {
			continue
		}
		if r, ok := q.rejected[s.Start]; ok {
			if r.appliesTo(s) {
				kept++
				if r.postponed {
					postponed = append(postponed, s)
				}
				continue
			}
			delete(q.rejected, s.Start)
		}
		out = append(out, s)
	}
	if kept < len(q.rejected) {
		q.prune(segs)
	}
	slices.SortStableFunc(postponed, func(a, b volume.Segment) int {
		return q.rejected[a.Start].until.Compare(q.rejected[b.Start].until)
	})
	return append(out, postponed...)
}

// prune forgets rejections of segments that are deleted or uploaded.
func (q *partitionQueue) prune(segs []volume.Segment) {
	local := map[uint64]bool{}
	for _, s := range segs {
		local[s.Start] = !s.Active && s.State == volume.Local
	}
	for start := range q.rejected {
		if !local[start] {
			delete(q.rejected, start)
		}
	}
}

// recovered clears failures and refusals.
func (q *partitionQueue) recovered() {
	q.windowClosed = false
	q.failures = 0
	q.failingSince = time.Time{}
	q.lastFailure = time.Time{}
	q.lastTry = time.Time{}
	q.lastErr = nil
	q.refused = ""
	q.refusedSince = time.Time{}
	q.notBefore = time.Time{}
}

func (q *partitionQueue) refuse(why layout.Reason, now, again time.Time) {
	if q.refused == "" {
		q.refusedSince = now
	}
	q.refused = why
	q.notBefore = again
}

// fail records the failure of a try that started at began, and schedules the next try.
func (q *partitionQueue) fail(err error, began, now time.Time, most time.Duration) {
	if q.failures == 0 {
		q.failingSince = now
	}
	q.failures++
	q.lastFailure = now
	q.lastTry = began
	q.lastErr = err
	q.notBefore = now.Add(loop.Backoff(q.failures-1, most))
	q.queuedSince = now
	q.refused = ""
	q.refusedSince = time.Time{}
}

func (q *partitionQueue) reject(s volume.Segment, changes int64, why layout.Reason, postponed bool) {
	if q.rejected == nil {
		q.rejected = map[uint64]rejection{}
	}
	q.rejected[s.Start] = rejection{postponed: postponed, file: s.File, changes: changes, next: s.Next, reason: why}
}

// claimBackoff is how long a queue initially waits for another volume that is uploading a segment.
// Each further wait is twice as long.
const claimBackoff = 15 * time.Second

// deferToClaim moves a segment to the end of the queue while another volume uploads it. until is
// the expiry of that volume's claim.
func (q *partitionQueue) deferToClaim(a *attempt, until, now time.Time) {
	waits := q.rejected[a.s.Start].waits
	q.reject(a.s, a.changes, status.ReasonElsewhere, true)
	r := q.rejected[a.s.Start]
	r.waits = waits + 1
	r.verified = a.verified
	r.until = now.Add(max(time.Second, clock.Backoff(claimBackoff, until.Sub(now), waits)))
	q.rejected[a.s.Start] = r
}

// takeVerified returns the verification result of a segment that was saved when another volume
// claimed the segment first. It returns nil if there is none.
func (q *partitionQueue) takeVerified(s volume.Segment) *volume.Verified {
	r := q.rejected[s.Start]
	if r.verified == nil || !r.appliesTo(s) {
		return nil
	}
	verified := r.verified
	r.verified = nil
	q.rejected[s.Start] = r
	return verified
}

// takeInterrupted removes and returns the interrupted upload of a segment's file, or returns nil.
func (q *partitionQueue) takeInterrupted(s volume.Segment) *attempt {
	i := slices.IndexFunc(q.interrupted, func(a *attempt) bool { return a.s.File == s.File })
	if i < 0 {
		return nil
	}
	a := q.interrupted[i]
	q.interrupted = slices.Delete(q.interrupted, i, i+1)
	return a
}

// before reports whether the queue is served before o, which may be nil.
func (q *partitionQueue) before(o *partitionQueue, now time.Time) bool {
	if o == nil {
		return true
	}
	if a, b := q.urgentUntil.After(now), o.urgentUntil.After(now); a != b {
		return a
	}
	if len(q.running) != len(o.running) {
		return len(q.running) < len(o.running)
	}
	if !q.queuedSince.Equal(o.queuedSince) {
		return q.queuedSince.Before(o.queuedSince)
	}
	if q.next.Start != o.next.Start {
		return q.next.Start < o.next.Start
	}
	return q.path < o.path
}

// idle reports whether the uploader may discard the queue.
func (q *partitionQueue) idle() bool {
	return q.waiting == 0 && !q.busy() && len(q.interrupted) == 0 && len(q.rejected) == 0
}

// verifyFailure returns why a segment failed verification. The result is one of a few fixed
// phrases, because it is used as a metric label.
func verifyFailure(err error) layout.Reason {
	for _, known := range []error{
		segment.ErrTorn, segment.ErrChecksum, segment.ErrNotBatch, segment.ErrOrder, segment.ErrEmpty,
	} {
		if errors.Is(err, known) {
			return layout.Reason(known.Error())
		}
	}
	return status.ReasonUnverified
}
