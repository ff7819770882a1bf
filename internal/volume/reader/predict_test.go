package reader

import (
	"testing"
	"time"
)

// A prefetch suspends the next one unless the partition was read after it, or shortly before it.
func TestPrefetchBackoff(t *testing.T) {
	prefetched := time.Unix(1_800_000_000, 0)
	for name, c := range map[string]struct {
		read, next time.Duration // relative to the prefetch
		want       bool
	}{
		"unused":                  {-time.Hour, unusedPrefetchBackoff / 2, false},
		"unused, and long ago":    {-time.Hour, 2 * unusedPrefetchBackoff, true},
		"used":                    {time.Second, 2 * time.Second, true},
		"the request had passed":  {-recentRead, time.Second, true},
		"the last reader is gone": {-recentRead - time.Second, time.Second, false},
	} {
		var backoff prefetchBackoff
		backoff.last.Store(prefetched.Unix())
		backoff.read.Store(prefetched.Add(c.read).Unix())

		if got := backoff.claim(prefetched.Add(c.next), unusedPrefetchBackoff); got != c.want {
			t.Errorf("%s: the next prefetch may start: %v, want %v", name, got, c.want)
		}
	}
}
