package chunkcache

import (
	"context"
	"time"
)

// bucket is a token bucket that limits the download rate. Its capacity is one second's worth of
// bytes, or the size of the largest background fetch if that is more. A fetch that a reader needs
// starts as soon as the level is positive, and may make it negative. Any other fetch starts only when
// the level covers its whole size, and therefore uses only the bandwidth that readers leave unused.
// Lookups are exempt. The bucket is guarded by Cache.mu.
type bucket struct {
	rate      float64 // in bytes per second; 0 for no limit
	level     float64 // in bytes
	burst     float64 // the upper limit of level
	at        time.Time
	scheduled bool // dispatchLater is running
}

func newBucket(rate int64, now time.Time) bucket {
	return bucket{rate: float64(rate), level: float64(rate), burst: float64(rate), at: now}
}

// wait returns the time until n bytes may be fetched, or 0 if they may be fetched now.
func (b *bucket) wait(n int64, background bool, now time.Time) time.Duration {
	if b.rate == 0 {
		return 0
	}
	need := 1.0
	if background {
		need = float64(n)
		b.burst = max(b.burst, need)
	}
	b.level = min(b.burst, b.level+b.rate*max(0, now.Sub(b.at).Seconds()))
	b.at = now
	if b.level >= need {
		return 0
	}
	return time.Duration((need-b.level)/b.rate*float64(time.Second)) + time.Millisecond
}

// spend takes n bytes from the bucket. A negative n returns bytes to it.
func (b *bucket) spend(n int64) {
	if b.rate > 0 {
		b.level -= float64(n)
	}
}

// takeBandwidth charges l to the bucket, and reports whether l may start. If not, it schedules another
// dispatch. The caller holds c.mu.
func (c *Cache) takeBandwidth(l *load) bool {
	if l.class == lookup {
		return true
	}
	isNeeded := l.class <= imminent || l.class == yielding
	wait := c.bucket.wait(l.end-l.start, !isNeeded, time.Now())
	if wait > 0 {
		c.dispatchLater(wait)
		return false
	}
	c.bucket.spend(l.end - l.start)
	return true
}

// refundBandwidth returns the bytes of l that did not arrive to the bucket. The caller holds c.mu.
func (c *Cache) refundBandwidth(l *load) {
	if l.class != lookup {
		c.bucket.spend(l.ready - l.end)
	}
}

// Throttled reports whether Options.Bandwidth is delaying a fetch for readers. It does not block.
func (c *Cache) Throttled() bool { return c.throttled.Load() }

// bucketPollInterval is the longest time between two calls of dispatch while a fetch waits for the
// bucket.
const bucketPollInterval = 20 * time.Millisecond

// dispatchLater calls dispatch after the given time, or after bucketPollInterval if that is
// shorter. The caller holds c.mu.
func (c *Cache) dispatchLater(wait time.Duration) {
	if c.bucket.scheduled {
		return
	}
	c.bucket.scheduled = true
	c.wg.Go(func() {
		timer := time.NewTimer(min(wait, bucketPollInterval))
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-c.ctx.Done():
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.bucket.scheduled = false
		c.dispatch()
	})
}

// Throttle charges n bytes of a transfer outside the cache to Options.Bandwidth. It waits until
// readers have left that much bandwidth unused, and fails only if ctx is done.
func (c *Cache) Throttle(ctx context.Context, n int64) error {
	for {
		c.mu.Lock()
		wait := c.bucket.wait(n, true, time.Now())
		if wait <= 0 {
			c.bucket.spend(n)
		}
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
