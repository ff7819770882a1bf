//go:build nightly

package chunkcache

import (
	"testing"
	"time"
)

// Readers that do not continue waste at most one first window in earlyBackoff.
func TestEarlyStartIsLimited(t *testing.T) {
	const high = 100 * time.Millisecond
	for name, c := range map[string]struct {
		latency time.Duration
		limit   int
		read    int64
		random  bool
		want    int64 // chunks that an early start fetches
	}{
		"a header read": {high, 12, 4096, false, 1 + maxFirstWindow},
		"a large read":  {high, 12, 640 << 10, false, 1 + maxFirstWindow},
		"a low limit":   {high, 2, 4096, false, 3},
		"no read-ahead": {high, 0, 4096, false, 1},
		"random access": {high, 12, 4096, true, 1},
		"low latency":   {time.Millisecond, 12, 4096, false, 1},
	} {
		runInBubble(t, name, func(t *testing.T) {
			f := distantFixture(t, c.latency, c.limit)
			first, second := f.seek("a", c.read, c.random), f.seek("b", c.read, c.random)
			time.Sleep(earlyBackoff)
			if later := f.seek("c", c.read, c.random); first != c.want || second != 1 || later != c.want {
				t.Errorf("three seeks fetched %d, %d and %d chunks, want %d, 1 and %[4]d", first, second, later, c.want)
			}
			f.consistent()
		})
	}
}
