package upload

import (
	"maps"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
)

// stagger moves a segment to the end of the queue until this volume's stagger delay has ended.
func (q *partitionQueue) stagger(a *attempt, until time.Time) {
	q.reject(a.s, a.changes, status.ReasonStaggered, true)
	r := q.rejected[a.s.Start]
	r.until = until
	q.rejected[a.s.Start] = r
}

// SkipStagger lets the partition's segments that are already sealed be uploaded without a stagger
// delay.
func (u *uploader) SkipStagger(p *volume.Partition) {
	now := time.Now()
	u.mu.Lock()
	defer u.mu.Unlock()

	q := u.queues[p]
	if q == nil { // the evictor has found the segment first, and the next refresh creates the queue
		u.earlySkips[p] = now
		return
	}
	u.skipStaggerLocked(q, now)
}

// expireEarlySkips forgets the requests for partitions that the broker has deleted before their next refresh.
func (u *uploader) expireEarlySkips() {
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.earlySkips, func(_ *volume.Partition, requested time.Time) bool {
		return time.Since(requested) > share.StaggerWindow
	})
}

// skipStaggerLocked is SkipStagger for a caller that holds u.mu.
func (u *uploader) skipStaggerLocked(q *partitionQueue, now time.Time) {
	q.skipStaggerUntil = now.Add(share.StaggerWindow) // covers the stagger delay of every segment sealed so far
	maps.DeleteFunc(q.rejected, func(_ uint64, r rejection) bool { return r.reason == status.ReasonStaggered })
	if q.refused == status.ReasonStaggered {
		q.refused = ""
		q.refusedSince = time.Time{}
		q.notBefore = time.Time{}
		u.wakeup.Wake()
	}
}
