package upload

import (
	"context"
	"errors"
	"time"

	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/metrics/alert"
)

// collector is the garbage collector. It deletes, in batches, the objects of tombstones whose grace
// period has ended.
type collector struct {
	b      *Background
	wakeup wakeup

	failures int
	logged   time.Time
}

// gcMinInterval is the minimum interval between two passes that are triggered by closed files.
const gcMinInterval = 500 * time.Millisecond

func (r *collector) run(ctx context.Context) {
	v := r.b.volume
	pace := pacer{every: gcMinInterval}
	for {
		next := earlier(r.pass(ctx), r.repairCopies(ctx))
		pace.handled(0)
		for again := false; !again; {
			events, later := pace.events(v.Deletions.C())
			select {
			case <-ctx.Done():
				return
			case <-events:
				again = true
			case <-r.wakeup:
				again = true
			case <-timerAt(earlier(next, later)):
				again = !next.IsZero() && !time.Now().Before(next)
			}
		}
	}
}

// repairCopies repairs the segments whose upload a reader found unusable, and returns when to
// continue, or zero if that is unknown. It runs in this loop because it also releases references.
func (r *collector) repairCopies(ctx context.Context) time.Time {
	if r.b.volume.Scanner.Remaining() > 0 || !r.b.mayAct() {
		return time.Time{}
	}
	return r.b.volume.Repairer.Repair(ctx, time.Now())
}

// pass deletes all objects that are due, and returns when the next deletion is due, or zero if that
// is unknown.
func (r *collector) pass(ctx context.Context) time.Time {
	if r.b.volume.Scanner.Remaining() > 0 { // the volume wakes the loop once it has read all markers
		return time.Time{}
	}
	if r.b.mayDelete() {
		if err := r.b.volume.Renewer.Renew(ctx); err != nil {
			return r.failed(ctx, err)
		}
	}
	prepared := false
	for ctx.Err() == nil && r.b.mayDelete() {
		due, next := r.b.volume.Deletions.Due(time.Now(), r.b.opt.DeleteBatch)
		if len(due) == 0 {
			alert.Clear(r.b.opt.Log, "deletion")
			return next
		}
		if !prepared {
			if err := r.b.manifests.Load().writeOverdue(ctx); err != nil {
				return r.failed(ctx, err)
			}
			prepared = true
			continue // the volume may have been paused meanwhile
		}
		n, err := r.b.volume.Collector.Collect(ctx, due)
		r.b.opt.Metrics.GarbageCollected(n)
		if err != nil {
			return r.failed(ctx, err)
		}
		r.failures = 0
	}
	return time.Time{} // Resume and a change of the owner wake the loop
}

func (r *collector) failed(ctx context.Context, err error) time.Time {
	if ctx.Err() != nil {
		return time.Time{}
	}
	if errors.Is(err, ownership.ErrNotOwner) {
		r.b.learnedNotOwner(err)
		return time.Time{}
	}
	if r.failures == 0 || time.Since(r.logged) >= logEvery {
		r.b.opt.Log.Warn("cannot delete objects; retrying", "failures", r.failures+1, "err", err, alert.Ongoing("deletion"))
		r.logged = time.Now()
	}
	r.failures++
	return time.Now().Add(backoff(r.failures-1, r.b.opt.BackoffMax))
}
