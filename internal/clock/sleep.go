package clock

import (
	"context"
	"time"
)

// Sleep waits until d has passed or ctx has ended. It returns false if ctx has ended.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

// Backoff returns first, doubled n times, but at most limit. It never overflows.
func Backoff(first, limit time.Duration, n int) time.Duration {
	if first > limit>>n {
		return limit
	}
	return first << n
}
