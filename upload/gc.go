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
	Env
	batch   int
	prepare func(context.Context) error

	failures int
	logged   time.Time
}

// gcMinInterval is the minimum interval between two passes that are triggered by closed files.
const gcMinInterval = 500 * time.Millisecond

// newCollector returns a collector that deletes the objects of up to batch uploads at a time. It calls
// prepare before the first deletion of each pass, and deletes nothing if that fails.
func newCollector(env Env, batch int, prepare func(context.Context) error) *collector {
	return &collector{Env: env, batch: batch, prepare: prepare}
}

// run deletes the objects that become due, until ctx ends.
func (c *collector) run(ctx context.Context) {
	v := c.Volume
	pace := pacer{every: gcMinInterval}
	for {
		next := earlier(c.pass(ctx), c.repairCopies(ctx))
		pace.handled(0)
		for again := false; !again; {
			events, later := pace.events(v.Deletions.C())
			select {
			case <-ctx.Done():
				return
			case <-events:
				again = true
			case <-c.Gate.deletions:
				again = true
			case <-timerAt(earlier(next, later)):
				again = !next.IsZero() && !time.Now().Before(next)
			}
		}
	}
}

// repairCopies repairs the segments whose upload a reader found unusable, and returns when to
// continue, or zero if that is unknown. It runs in this loop because it also releases references.
func (c *collector) repairCopies(ctx context.Context) time.Time {
	if c.Volume.Scanner.Remaining() > 0 || !c.Gate.mayAct() {
		return time.Time{}
	}
	return c.Volume.Repairer.Repair(ctx, time.Now())
}

// pass deletes all objects that are due, and returns when the next deletion is due, or zero if that
// is unknown. It must not be called while Run runs.
func (c *collector) pass(ctx context.Context) time.Time {
	if c.Volume.Scanner.Remaining() > 0 { // the volume wakes the loop once it has read all markers
		return time.Time{}
	}
	if c.Gate.mayDelete() {
		if err := c.Volume.Renewer.Renew(ctx); err != nil {
			return c.failed(ctx, err)
		}
	}
	prepared := false
	for ctx.Err() == nil && c.Gate.mayDelete() {
		due, next := c.Volume.Deletions.Due(time.Now(), c.batch)
		if len(due) == 0 {
			alert.Clear(c.Log, "deletion")
			return next
		}
		if !prepared {
			if err := c.prepare(ctx); err != nil {
				return c.failed(ctx, err)
			}
			prepared = true
			continue // the volume may have been paused meanwhile
		}
		n, err := c.Volume.Collector.Collect(ctx, due)
		c.Metrics.GarbageCollected(n)
		if err != nil {
			return c.failed(ctx, err)
		}
		c.failures = 0
	}
	return time.Time{} // Resume and a change of the owner wake the loop
}

func (c *collector) failed(ctx context.Context, err error) time.Time {
	if ctx.Err() != nil {
		return time.Time{}
	}
	if errors.Is(err, ownership.ErrNotOwner) {
		c.Gate.learnedNotOwner(err)
		return time.Time{}
	}
	if c.failures == 0 || time.Since(c.logged) >= logEvery {
		c.Log.Warn("cannot delete objects; retrying", "failures", c.failures+1, "err", err, alert.Ongoing("deletion"))
		c.logged = time.Now()
	}
	c.failures++
	return time.Now().Add(backoff(c.failures-1, c.BackoffMax))
}
