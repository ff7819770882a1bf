package backup

import (
	"context"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/clock"
)

// A recovery point is complete once all volumes have stored the records up to its ends. Points begin at
// the multiples of the interval, so a regular round waits for that time, then for the point, and then
// for a checkpoint of the high watermarks that covers it. With the default interval:
//
//	12:00:00  one mount begins the point
//	12:00:02  this volume sees it
//	12:00:03  the followers know the leaders' high watermarks
//	12:00:08  Kafka has written its checkpoint, and the round begins
//	12:00:24  the deadline, at which the round begins in any case
//
// A wrong clock only makes the point wait for the next round.

// Points lets the rounds follow the recovery points.
type Points struct {
	// Newest returns when the newest stored point began, by its writer's clock, or zero.
	Newest func(context.Context) time.Time
	// Checkpointed returns a time that changes with each of Kafka's checkpoints of the high watermarks.
	Checkpointed func() time.Time
}

const (
	// A volume asks for the point after firstPoll, and doubles that up to a twentieth of the interval.
	firstPoll = 2 * time.Second
	// watermarkDelay is twice the default of replica.fetch.wait.max.ms.
	watermarkDelay = time.Second
	checkpointPoll = 250 * time.Millisecond
)

// maxPointWait is below half an interval, so that a round that has waited does not count as late; see
// [round.old].
func (b *Backup) maxPointWait() time.Duration { return b.opt.Interval * 2 / 5 }

// nextDue returns when the regular round after a round is due. A round that has not waited for the
// current point does not replace the one that does.
func (b *Backup) nextDue(began time.Time, waited bool) time.Time {
	if b.opt.Points == nil {
		return began.Add(b.opt.Interval)
	}
	elapsed := began.Sub(began.Truncate(b.opt.Interval))
	if !waited && elapsed < b.maxPointWait() {
		return began.Add(-elapsed)
	}
	return began.Add(b.opt.Interval - elapsed)
}

// await waits until a round is due, and for a regular one also for its point. It reports whether it
// has done both. After a removal of unsaved records, it waits only for the broker's other removals, and
// until the previous round is a quarter of an interval ago. The last round of a deleted topic does not wait.
func (b *Backup) await(ctx context.Context, due, previous time.Time, regular bool) (waited bool) {
	ctx, cancel := context.WithCancel(ctx)
	var early sync.WaitGroup
	defer early.Wait()
	defer cancel()
	early.Go(func() {
		select {
		case <-ctx.Done():
		case <-b.opt.Unsaved:
			clock.Sleep(ctx, max(time.Second, b.watchInterval()-time.Since(previous)))
			cancel()
		case <-b.lastRounds.wake:
			cancel()
		}
	})
	if !clock.Sleep(ctx, time.Until(due)) || !regular {
		return false
	}
	if b.opt.Points != nil {
		b.awaitPoint(ctx, due)
	}
	return ctx.Err() == nil
}

// awaitPoint waits for the point that begins at a time, and for a later checkpoint.
func (b *Backup) awaitPoint(ctx context.Context, begins time.Time) {
	ctx, cancel := context.WithDeadline(ctx, begins.Add(b.maxPointWait()))
	defer cancel()
	for n := 0; clock.Sleep(ctx, clock.Backoff(firstPoll, b.opt.Interval/20, n)); n++ {
		// The writer's timer may have fired early by its wall clock.
		if b.opt.Points.Newest(ctx).After(begins.Add(-b.opt.Interval / 100)) {
			break
		}
	}
	clock.Sleep(ctx, watermarkDelay)
	outdated := b.opt.Points.Checkpointed()
	for clock.Sleep(ctx, checkpointPoll) {
		if !b.opt.Points.Checkpointed().Equal(outdated) {
			return
		}
	}
}
