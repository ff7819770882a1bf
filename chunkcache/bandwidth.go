package chunkcache

import (
	"context"
	"time"
)

// Throttled reports whether Options.Bandwidth is delaying a fetch for readers. It does not block.
func (c *Cache) Throttled() bool { return c.throttled.Load() }

// bucketPollInterval is the longest time between two calls of dispatch while a fetch waits for the
// bucket.
const bucketPollInterval = 20 * time.Millisecond

// dispatchLater calls dispatch after the given time, or after bucketPollInterval if that is
// shorter. The caller holds c.mu.
func (c *Cache) dispatchLater(wait time.Duration) {
	if c.dispatchPending {
		return
	}
	c.dispatchPending = true
	c.wg.Go(func() {
		timer := time.NewTimer(min(wait, bucketPollInterval))
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-c.ctx.Done():
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.dispatchPending = false
		c.dispatch()
	})
}

// Throttle charges n bytes of a transfer outside the cache to Options.Bandwidth. It waits until
// readers have left that much bandwidth unused, and fails only if ctx is done.
func (c *Cache) Throttle(ctx context.Context, n int64) error {
	for {
		c.mu.Lock()
		wait := c.sched.Bucket.Take(n, false, time.Now())
		c.mu.Unlock()
		if wait <= 0 {
			return ctx.Err()
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(min(wait, bucketPollInterval)):
		}
	}
}
