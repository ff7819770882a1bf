package housekeep

import (
	"context"
	"errors"
	"time"

	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/upload/loop"
)

// Collector is the garbage collector. It deletes, in batches, the objects of tombstones whose grace
// period has ended.
type Collector struct {
	loop.Env
	batch   int
	prepare func(context.Context) error

	failures int
	logged   time.Time
}

// gcMinInterval is the minimum interval between two passes that are triggered by closed files.
const gcMinInterval = 500 * time.Millisecond

// NewCollector returns a collector that deletes the objects of up to batch uploads at a time. It calls
// prepare before the first deletion of each pass, and deletes nothing if that fails.
func NewCollector(env loop.Env, batch int, prepare func(context.Context) error) *Collector {
	return &Collector{Env: env, batch: batch, prepare: prepare}
}

// Run deletes the objects that become due, until ctx ends.
func (c *Collector) Run(ctx context.Context) {
	v := c.Volume
	pace := loop.Pacer{Every: gcMinInterval}
	for {
		next := loop.Earlier(c.Pass(ctx), c.repairCopies(ctx))
		pace.Handled(0)
		for again := false; !again; {
			events, later := pace.Events(v.Deletions.C())
			select {
			case <-ctx.Done():
				return
			case <-events:
				again = true
			case <-c.Gate.Deletions:
				again = true
			case <-loop.TimerAt(loop.Earlier(next, later)):
				again = !next.IsZero() && !time.Now().Before(next)
			}
		}
	}
}

// repairCopies repairs the segments whose upload a reader found unusable, and returns when to
// continue, or zero if that is unknown. It runs in this loop because it also releases references.
func (c *Collector) repairCopies(ctx context.Context) time.Time {
	if c.Volume.Scanner.Remaining() > 0 || !c.Gate.MayAct() {
		return time.Time{}
	}
	return c.Volume.Repairer.Repair(ctx, time.Now())
}

// Pass deletes all objects that are due, and returns when the next deletion is due, or zero if that
// is unknown. It must not be called while Run runs.
func (c *Collector) Pass(ctx context.Context) time.Time {
	if c.Volume.Scanner.Remaining() > 0 { // the volume wakes the loop once it has read all markers
		return time.Time{}
	}
	if c.Gate.MayDelete() {
		if err := c.Volume.Renewer.Renew(ctx); err != nil {
			return c.failed(ctx, err)
		}
	}
	prepared := false
	for ctx.Err() == nil && c.Gate.MayDelete() {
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

func (c *Collector) failed(ctx context.Context, err error) time.Time {
	if ctx.Err() != nil {
		return time.Time{}
	}
	if errors.Is(err, ownership.ErrNotOwner) {
		c.Gate.LearnedNotOwner(err)
		return time.Time{}
	}
	if c.failures == 0 || time.Since(c.logged) >= loop.LogEvery {
		c.Log.Warn("cannot delete objects; retrying", "failures", c.failures+1, "err", err, alert.Ongoing("deletion"))
		c.logged = time.Now()
	}
	c.failures++
	return time.Now().Add(loop.Backoff(c.failures-1, c.BackoffMax))
}
