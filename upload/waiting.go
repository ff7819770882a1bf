package upload

import (
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/evict"
	"github.com/tierfs/tierfs/upload/loop"
)

// WaitOf describes the wait for the next upload of a partition.
func (u *uploader) WaitOf(p *volume.Partition) evict.UploadWait {
	u.mu.Lock()
	defer u.mu.Unlock()
	w := evict.UploadWait{Why: status.ReasonNotYet, Timeout: evict.StallTimeout}
	q := u.queues[p]
	if q == nil || q.waiting == 0 {
		return w
	}
	w.BaseOffset = q.next.Start
	claimed := q.rejected[w.BaseOffset].reason == status.ReasonElsewhere
	if claimed { // the other volume's progress is unknown, but its claim expires
		w.Why = status.ReasonElsewhere
		w.Timeout = share.DefaultClaimTTL + evict.StallTimeout
	}
	switch {
	case q.busy():
		oldest := &q.running[0].activity // the eviction waits for this upload
		if _, sending := oldest.last(); sending || !claimed {
			w.Why, w.Progressed = status.ReasonHangs, oldest.progressed()
		}
	case !claimed:
		w.Progressed = u.queueProgressed()
		if u.outage.failures > 0 {
			w.Why = status.ReasonFailing
		}
	}
	return w
}

// queueProgressed returns when the uploads ahead of a waiting queue last made progress. During an
// outage, a try counts only once it has lasted longer than a failing try would. The caller holds
// u.mu.
func (u *uploader) queueProgressed() time.Time {
	last := u.succeededAt
	for _, q := range u.queues {
		for _, a := range q.running {
			progressed := a.activity.progressed()
			if u.outage.failures == 0 || progressed.Sub(a.activity.began) > 2*StoreRetryTimeout {
				last = loop.Later(last, progressed)
			}
		}
	}
	return last
}

// LastError returns the error of a partition's last upload, or nil if that succeeded.
func (u *uploader) LastError(p *volume.Partition) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if q := u.queues[p]; q != nil && q.failures > 0 {
		return q.lastErr
	}
	return nil
}

// MakeUrgent gives a partition priority over the others for urgentTime.
func (u *uploader) MakeUrgent(p *volume.Partition) {
	now := time.Now()
	u.mu.Lock()
	defer u.mu.Unlock()
	q := u.queues[p]
	if q == nil {
		return
	}
	if !q.urgentUntil.After(now) {
		u.wakeup.Wake()
	}
	q.urgentUntil = now.Add(urgentTime)
	u.skipStaggerLocked(q, now)
	for _, a := range q.running {
		a.urgency.Raise(objstore.DiskPressure) // the uplink sees it at the probe's next tick
	}
}

// ReasonLocal returns why a sealed segment is not uploaded yet.
func (u *uploader) ReasonLocal(p *volume.Partition, s volume.Segment) layout.Reason {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.uncommitted.includes(p, s) {
		return u.uncommittedReason()
	}
	q := u.queues[p]
	if q == nil {
		return status.ReasonNotYet
	}
	if r, ok := q.rejected[s.Start]; ok && r.appliesTo(s) {
		return r.reason
	}
	switch {
	case q.waiting == 0 || q.next.Start != s.Start:
		return status.ReasonNotYet
	case u.isFailing(q):
		return status.ReasonFailing
	case q.refused != "" && !q.isRunning(s):
		return q.refused
	}
	return status.ReasonNotYet
}

// ShouldStopWaiting reports whether a caller that has waited for the upload of s since the given time should
// stop waiting. That is the case if s is rejected, if a try that began during the wait has failed,
// or if s has been refused or uncommitted for the duration timeout. The failure of an earlier try
// counts only after timeout, because its cause may be an outage that is over. Failures that may be bad
// luck do not count.
func (u *uploader) ShouldStopWaiting(p *volume.Partition, s volume.Segment, since time.Time, timeout time.Duration) (layout.Reason, bool) {
	if u.isUncommitted(p, s) {
		// Iggy shows a commit at once or with a later write, but u.uncommitted may not have it yet.
		return u.uncommittedReason(), p.AwaitsCommit(s) || time.Since(since) >= timeout
	}

	u.mu.Lock()
	defer u.mu.Unlock()
	q := u.queues[p]
	if q == nil {
		return "", false
	}
	if r, ok := q.rejected[s.Start]; ok && r.appliesTo(s) {
		return r.reason, r.until.IsZero() // the other volume will soon upload it or leave it to this volume
	}
	switch {
	case q.waiting == 0 || q.next.Start != s.Start:
		return "", false
	case q.lastFailure.After(since) && u.b.Evictor.MayBeBadLuck(q.lastErr, q.lastFailure.Sub(loop.Later(q.failingSince, since))):
		return status.ReasonFailing, false
	case q.lastFailure.After(since):
		return status.ReasonFailing, q.lastTry.After(since) || time.Since(q.lastFailure) >= timeout
	case q.refused != "":
		from := q.refusedSince
		if from.Before(since) {
			from = since
		}
		return q.refused, time.Since(from) >= timeout
	}
	return "", false
}

// Finished returns a channel that is closed when the next try of an upload ends.
func (u *uploader) Finished() <-chan struct{} { return u.changed.Wait() }
