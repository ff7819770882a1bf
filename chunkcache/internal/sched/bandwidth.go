package sched

import "time"

// Bucket is a token bucket that limits the download rate. Its capacity is one second's worth of
// bytes, or the size of the largest background fetch if that is more. A fetch that a reader needs
// starts as soon as the level is positive, and may make it negative. Any other fetch starts only when
// the level covers its whole size, and therefore uses only the bandwidth that readers leave unused.
// Lookups are exempt.
type Bucket struct {
	rate  float64 // in bytes per second; 0 for no limit
	level float64 // in bytes
	burst float64 // the upper limit of level
	at    time.Time
}

func newBucket(rate int64, now time.Time) Bucket {
	return Bucket{rate: float64(rate), level: float64(rate), burst: float64(rate), at: now}
}

// Take takes n bytes and returns 0, or else returns the time until they may be fetched.
func (b *Bucket) Take(n int64, isNeeded bool, now time.Time) time.Duration {
	if b.rate == 0 {
		return 0
	}
	need := 1.0
	if !isNeeded {
		need = float64(n)
		b.burst = max(b.burst, need)
	}
	b.level = min(b.burst, b.level+b.rate*max(0, now.Sub(b.at).Seconds()))
	b.at = now
	if b.level >= need {
		b.level -= float64(n)
		return 0
	}
	return time.Duration((need-b.level)/b.rate*float64(time.Second)) + time.Millisecond
}

// refund returns n bytes that were taken and not fetched.
func (b *Bucket) refund(n int64) { b.level += float64(n) }
