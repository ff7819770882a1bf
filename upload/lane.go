package upload

import (
	"errors"
	"slices"
	"time"

	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/segment"
	"github.com/tierfs/tierfs/tier"
)

// partitionQueue is the upload queue of one partition. It tracks the oldest segment to upload and
// when that upload may be tried. The uploader's mu guards its fields.
type lane struct {
	p           *tier.Partition
	waiting     int            // number of sealed segments to upload
	next        tier.Segment   // the oldest of these segments; valid while waiting > 0
	behind      []tier.Segment // the first few segments after next; not empty while waiting > 1
	queuedSince time.Time      // the queue that has waited longest is served first
	busy        bool           // an upload is running
	activity    *activity      // of the running or the last upload; may be nil
	notBefore   time.Time      // no upload starts before this time
	urgentUntil time.Time      // the queue has priority until this time
	// skipStaggerUntil is the time until which the queue's uploads ignore the stagger delay.
	hurriesUntil time.Time
	urgency      *objstore.Urgency // of the running or the last upload; may be nil

	failures     int       // consecutive failures
	failingSince time.Time // time of the first of these failures
	lastFailure  time.Time // time of the last failure
	lastTry      time.Time // when the last failed try began
	lastErr      error     // of the last failure
	logged       time.Time

	refused      layout.Reason // why next cannot be uploaded now, though nothing failed; "" if it can
	refusedSince time.Time

	rejected    map[uint64]rejection // skipped or postponed segments, by base offset
	interrupted *attempt             // an upload that the store failed; the next try resumes it
}

// rejection describes a segment that cannot be uploaded in its current state. The segment is tried
// again when its content or its successor changes.
type rejection struct {
	postponed bool // also retried if unchanged, after all other segments of the queue
	file      *tier.File
	changes   int64
	next      uint64
	reason    layout.Reason

	// The following fields are for a segment that is left to another volume.
	until time.Time     // when to try again; zero for other rejections
	pause time.Duration // the current backoff
	proof *tier.Proof   // kept for an adoption, without open descriptors; may be nil
}

func (r rejection) stands(s tier.Segment) bool {
	return r.file == s.File && r.changes == s.File.Changes() && r.next == s.Next
}

// backlogDivisor determines the fraction of its backlog that a queue keeps in memory: one segment
// in backlogDivisor. The catalog is listed again when those segments are done, so each upload costs
// about backlogDivisor segment checks. A change of the catalog also causes a listing, at most once
// per watchMinInterval.
const keptPart = 16

// advance moves on to the successor of a segment that was uploaded or postponed. It returns false
// if that requires a listing of the catalog. The next update finds any segment that has changed
// meanwhile.
func (l *lane) advance(r result, now time.Time) bool {
	postponed := !r.early.IsZero() || !r.claimed.IsZero()
	if r.err != nil && !postponed {
		return false
	}
	if l.waiting < 2 || len(l.behind) < 2 || l.next.File != r.a.s.File || l.rejected[l.behind[0].Start].until.After(now) {
		return false
	}
	if !postponed {
		delete(l.rejected, l.next.Start)
		l.waiting--
	}
	l.next, l.behind, l.queuedSince = l.behind[0], l.behind[1:], now
	l.recovered()
	return true
}

// update rebuilds the queue from the partition's segments in the catalog. event means that the
// catalog has changed since the last call. The caller must abort the returned attempt, because its
// segment has changed or is gone.
func (l *lane) update(segs []tier.Segment, now time.Time, event bool) (drop *attempt) {
	waiting := l.toUpload(segs)
	same := len(waiting) > 0 && l.waiting > 0 && waiting[0].File == l.next.File && waiting[0].Start == l.next.Start
	l.waiting = len(waiting)
	if l.waiting > 0 {
		l.next, l.behind = waiting[0], slices.Clone(waiting[1:min(l.waiting, 2+l.waiting/keptPart)])
	}
	if !same {
		l.queuedSince = now
		l.recovered()
	}
	if event && l.refused != "" {
		l.notBefore = now
	}
	if r := l.rejected[l.next.Start]; l.waiting > 0 && r.until.After(now) { // no other segment is left
		l.refuse(r.reason, now, r.until)
	}
	if l.interrupted != nil && !l.busy && (l.waiting == 0 || !l.interrupted.isOf(l.next)) {
		drop, l.interrupted = l.interrupted, nil
	}
	return drop
}

// toUpload lists the sealed segments without an object, oldest first, with postponed segments last.
// It omits the other rejected segments.
func (l *lane) toUpload(segs []tier.Segment) []tier.Segment {
	var late []tier.Segment
	out := make([]tier.Segment, 0, len(segs))
	kept := 0
	for _, s := range segs {
		if s.Active || s.State != tier.Local || s.Empty {
			continue
		}
		if r, ok := l.rejected[s.Start]; ok {
			if r.stands(s) {
				kept++
				if r.postponed {
					late = append(late, s)
				}
				continue
			}
			delete(l.rejected, s.Start)
		}
		out = append(out, s)
	}
	if kept < len(l.rejected) {
		l.prune(segs)
	}
	slices.SortStableFunc(late, func(a, b tier.Segment) int { return l.rejected[a.Start].until.Compare(l.rejected[b.Start].until) })
	return append(out, late...)
}

// prune forgets rejections of segments that are deleted or uploaded.
func (l *lane) prune(segs []tier.Segment) {
	local := map[uint64]bool{}
	for _, s := range segs {
		local[s.Start] = !s.Active && s.State == tier.Local
	}
	for start := range l.rejected {
		if !local[start] {
			delete(l.rejected, start)
		}
	}
}

// recovered clears failures and refusals.
func (l *lane) recovered() {
	l.failures, l.failingSince, l.lastFailure, l.lastTry, l.lastErr = 0, time.Time{}, time.Time{}, time.Time{}, nil
	l.refused, l.refusedSince, l.notBefore = "", time.Time{}, time.Time{}
}

func (l *lane) refuse(why layout.Reason, now, again time.Time) {
	if l.refused == "" {
		l.refusedSince = now
	}
	l.refused, l.notBefore = why, again
}

// fail records the failure of a try that started at began, and schedules the next try.
func (l *lane) fail(err error, began, now time.Time, most time.Duration) {
	if l.failures == 0 {
		l.failingSince = now
	}
	l.failures++
	l.lastFailure, l.lastTry, l.lastErr = now, began, err
	l.notBefore, l.queuedSince = now.Add(backoff(l.failures-1, most)), now
	l.refused, l.refusedSince = "", time.Time{}
}

func (l *lane) reject(s tier.Segment, changes int64, why layout.Reason, late bool) {
	if l.rejected == nil {
		l.rejected = map[uint64]rejection{}
	}
	l.rejected[s.Start] = rejection{postponed: late, file: s.File, changes: changes, next: s.Next, reason: why}
}

// claimBackoff is how long a queue initially waits for another volume that is uploading a segment.
// Each further wait is twice as long.
const claimPause = 15 * time.Second

// deferToClaim moves a segment to the end of the queue while another volume uploads it. until is
// the expiry of that volume's claim.
func (l *lane) leave(a *attempt, until, now time.Time) {
	pause := max(claimPause, 2*l.rejected[a.s.Start].pause)
	l.reject(a.s, a.changes, ReasonElsewhere, true)
	r := l.rejected[a.s.Start]
	r.pause, r.proof = pause, a.proved
	r.until = now.Add(max(time.Second, min(pause, until.Sub(now))))
	l.rejected[a.s.Start] = r
}

// takeVerified returns the verification result of the next segment that was saved when another
// volume claimed the segment first. It returns nil if there is none.
func (l *lane) takeProof() *tier.Proof {
	r := l.rejected[l.next.Start]
	if r.proof == nil || !r.stands(l.next) {
		return nil
	}
	proof := r.proof
	r.proof = nil
	l.rejected[l.next.Start] = r
	return proof
}

// ready reports whether the queue can start an upload now.
func (l *lane) ready(now time.Time) bool { return l.waiting > 0 && !l.busy && !l.notBefore.After(now) }

// before reports whether the queue is served before o.
func (l *lane) before(o *lane, now time.Time) bool {
	if a, b := l.urgentUntil.After(now), o.urgentUntil.After(now); a != b {
		return a
	}
	if !l.queuedSince.Equal(o.queuedSince) {
		return l.queuedSince.Before(o.queuedSince)
	}
	return l.next.Start < o.next.Start
}

// idle reports whether the uploader may discard the queue.
func (l *lane) idle() bool {
	return l.waiting == 0 && !l.busy && l.interrupted == nil && len(l.rejected) == 0
}

// verifyFailure returns why a segment failed verification. The result is one of a few fixed
// phrases, because it is used as a metric label.
func oddity(err error) layout.Reason {
	for _, known := range []error{
		segment.ErrTorn, segment.ErrChecksum, segment.ErrNotBatch, segment.ErrOrder, segment.ErrEmpty,
	} {
		if errors.Is(err, known) {
			return layout.Reason(known.Error())
		}
	}
	return tier.ReasonNotWhole
}
