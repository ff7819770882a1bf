package upload

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/metrics/status"
)

// announceFirst is the interval between the first two announcements to the other volumes of the
// group. The interval starts short because a cluster starts its brokers at about the same time, and
// then doubles.
const announceFirst = time.Minute

// announceChanges is the shortest time between two announcements that changed partitions cause. It
// limits the requests of a cluster that creates topics continuously.
const announceChanges = 5 * time.Minute

// announce publishes the volume's partitions to its group, for as long as this mount is the owner.
func (b *Background) announce(ctx context.Context) {
	announcements := 0
	var announced []string
	for {
		changed := b.changed.wait()
		if b.volume.Owner.Err() != nil {
			select {
			case <-ctx.Done():
				return
			case <-changed:
			}
			continue
		}
		partitions := b.tieredPaths()
		try, cancel := context.WithTimeout(ctx, claimTimeout)
		shares, err := b.volume.Member.Announce(try)
		cancel()
		wait := announceFirst
		if err != nil && ctx.Err() == nil {
			b.opt.Log.Debug("cannot list the other volumes of the sharing group; retrying", "err", err)
		} else if shares {
			wait = clock.Backoff(announceFirst, membership.AnnounceInterval, announcements)
			announcements++
			if len(b.volume.Member.Others()) == 0 {
				wait = min(wait, share.AloneInterval)
			}
			if !slices.Equal(partitions, announced) { // the other replicas may announce them later
				wait = min(wait, announceChanges)
			}
			announced = partitions
		}
		if !b.awaitAnnouncement(ctx, wait, announced) {
			return
		}
	}
}

// awaitAnnouncement waits until the next announcement is due: after wait, or earlier if the
// volume's partitions differ from the announced ones. It returns false if ctx has ended.
func (b *Background) awaitAnnouncement(ctx context.Context, wait time.Duration, announced []string) bool {
	for step := announceChanges; wait > step; step = announceFirst {
		if !clock.Sleep(ctx, step) {
			return false
		}
		if !slices.Equal(b.tieredPaths(), announced) {
			return true
		}
		wait -= step
	}
	return clock.Sleep(ctx, wait)
}

// tieredPaths returns the sorted paths of the partitions that the volume may upload.
func (b *Background) tieredPaths() (paths []string) {
	for _, p := range b.volume.Table.Partitions() {
		if p.Reason() == "" {
			paths = append(paths, p.Path())
		}
	}
	return paths
}

// stagger moves a segment to the end of the queue until this volume's stagger delay has ended.
func (q *partitionQueue) stagger(a *attempt, until time.Time) {
	q.reject(a.s, a.changes, status.ReasonStaggered, true)
	r := q.rejected[a.s.Start]
	r.until = until
	q.rejected[a.s.Start] = r
}

// skipStagger lets the partition's segments that are already sealed be uploaded without a stagger
// delay.
func (u *uploader) skipStagger(p *volume.Partition) {
	now := time.Now()
	u.mu.Lock()
	defer u.mu.Unlock()
	if q := u.queues[p]; q != nil {
		u.skipStaggerLocked(q, now)
	}
}

// skipStaggerLocked is skipStagger for a caller that holds u.mu.
func (u *uploader) skipStaggerLocked(q *partitionQueue, now time.Time) {
	q.skipStaggerUntil = now.Add(share.StaggerWindow) // covers the stagger delay of every segment sealed so far
	maps.DeleteFunc(q.rejected, func(_ uint64, r rejection) bool { return r.reason == status.ReasonStaggered })
	if q.refused == status.ReasonStaggered {
		q.refused = ""
		q.refusedSince = time.Time{}
		q.notBefore = time.Time{}
		u.wakeup.wake()
	}
}
